package follow

import (
	"cmp"
	"slices"
	"sync"

	"ursula/core/base/dirty"
	"ursula/core/feed"
	"ursula/core/stream"
)

// inbox is the feed.Consumer of a list. It keeps changes with their bytes while it has room, and beyond that only flags
// their streams.
type inbox struct {
	cursors []*cursor // sorted by name, which takes less memory than a map
	signal  chan struct{}

	mu      sync.Mutex
	room    allowance
	changes []change
	flagged []*cursor
	gap     bool
}

type change struct {
	of *cursor
	feed.Change
}

// Changed implements feed.Consumer. The bytes of an event never change, so it keeps them without a copy.
func (in *inbox) Changed(e *feed.Change) {
	i, found := slices.BinarySearchFunc(in.cursors, e.Name, func(c *cursor, name stream.Name) int { return cmp.Compare(c.Name, name) })
	if !found {
		return
	}
	c := in.cursors[i]
	in.mu.Lock()
	defer in.mu.Unlock()
	switch {
	case c.flagged:
	case in.room.take(len(e.Data) + changeOverhead):
		in.changes = append(in.changes, change{c, *e})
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

// take empties the inbox.
func (in *inbox) take() (changes []change, flagged []*cursor, gap bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	changes, flagged, gap = in.changes, in.flagged, in.gap
	in.changes, in.flagged, in.gap = nil, nil, false
	in.room.release()
	for _, c := range flagged {
		c.flagged = false
	}
	return changes, flagged, gap
}
