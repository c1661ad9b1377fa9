package follow

import (
	"cmp"
	"slices"
	"sync"

	"ursula/core/base/dirty"
	"ursula/core/feed"
	"ursula/core/stream"
)

// inbox receives stream changes from the change feed, and queues them with their data until the
// List sends them. If a change does not fit into the inbox's memory limit, the inbox drops it, and
// flags its stream to be read again.
type inbox struct {
	signal chan struct{}

	mu      sync.Mutex
	cursors []*cursor // sorted by name, which takes less memory than a map
	mem     allowance
	// waiting is the number of bytes in in.changes; in.mem counts these, plus the changes taken but
	// not yet released.
	waiting int
	changes []change
	flagged []*cursor
	gap     bool
}

type change struct {
	cursor *cursor
	feed.Change
}

// Changed implements feed.Consumer. It queues a change of a followed stream. The change's data is
// immutable, so the inbox keeps it without copying.
func (in *inbox) Changed(e *feed.Change) {
	in.mu.Lock()
	defer in.mu.Unlock()
	i, found := slices.BinarySearchFunc(in.cursors, e.Name, func(c *cursor, name stream.Name) int { return cmp.Compare(c.Name, name) })
	if !found {
		return
	}
	switch c, size := in.cursors[i], len(e.Data)+changeOverhead; {
	case c.flagged:
	case in.mem.take(size):
		in.changes, in.waiting = append(in.changes, change{c, *e}), in.waiting+size
	default:
		c.flagged = true
		in.flagged = append(in.flagged, c)
	}
	dirty.Wake(in.signal)
}

// Gap implements feed.Consumer.
func (in *inbox) Gap() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.gap = true
	dirty.Wake(in.signal)
}

// forget removes the cursors of streams that the List no longer follows.
func (in *inbox) forget() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.cursors = stillOpen(in.cursors)
}

func (in *inbox) clear() {
	in.take()
	in.releaseTaken()
}

// releaseTaken releases the memory of the changes that inbox.take has returned.
func (in *inbox) releaseTaken() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mem.shrinkTo(in.waiting)
}

// take removes and returns the inbox's content:
//   - changes are the queued stream changes;
//   - flagged are the streams that must be read again, because a change did not fit into the inbox;
//   - gap is true if the change feed may have missed changes.
//
// The changes stay charged to the client until the caller calls releaseTaken.
func (in *inbox) take() (changes []change, flagged []*cursor, gap bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	changes, flagged, gap = in.changes, in.flagged, in.gap
	in.changes, in.flagged, in.gap, in.waiting = nil, nil, false, 0
	for _, c := range flagged {
		c.flagged = false
	}
	return changes, flagged, gap
}
