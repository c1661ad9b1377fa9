package peerstore

// Background returns the number of operations that go on after their calls have returned.
func (b *Store) Background() int { return len(b.background) }
