package follow

import (
	"cmp"
	"slices"
	"sync"

	"ursula/core/base/dirty"
	"ursula/core/feed"
	"ursula/core/stream"
)

// inbox is the feed.Consumer of a list. It queues changes together with their data. When its memory allowance is used
// up, it drops further changes, and flags their streams to be read again.
type inbox struct {
	signal chan struct{}

	mu      sync.Mutex
	cursors []*cursor // sorted by name, which takes less memory than a map
	mem     allowance
	waiting int // bytes in in.changes; in.mem also counts the changes that the list is sending
	changes []change
	flagged []*cursor
	gap     bool
}

type change struct {
	cursor *cursor
	feed.Change
}

// Changed implements feed.Consumer. The data of a change is immutable, so the inbox keeps it without copying.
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

// clear drops all changes.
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

// take empties the inbox. The caller calls releaseTaken when it no longer holds the changes.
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
