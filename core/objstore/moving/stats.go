package moving

import "sync/atomic"

// Stats say how far a move is.
type Stats struct {
	Moved int64 // objects that were copied, since the Bucket was made
	Left  int64 // objects that are still to move, as far as it is known
	Over  bool  // nothing is left there
	Same  bool  // both stores are one, under two names
}

// Stats returns the counts. It may be called concurrently with everything.
func (b *Store) Stats() Stats {
	return Stats{
		Moved: b.count.moved.Load(), Left: b.count.left.Load(), Over: b.over.Load(), Same: b.same.Load(),
	}
}

type counters struct{ moved, left atomic.Int64 }
