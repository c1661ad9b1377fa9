package peerstore

// Background returns the number of operations that go on after their calls have returned.
func (b *Store) Background() int { return len(b.background) }

// Whole is the rule of placement.Cold.Complete: the node has every object that some peer can give
// it.
func (s MirrorStats) Whole() bool { return s.Unseen == 0 && s.Missing == s.Lost }
