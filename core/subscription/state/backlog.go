package state

import (
	"slices"

	"ursula/core/subscription/wake"
)

// Dirty is a set of streams that may have unacknowledged bytes. All other streams have none.
type Dirty struct {
	Paths map[string]struct{}
	Bytes int64 // memory used by Paths
	Scope Scope
}

// Scope adds streams to the named ones.
type Scope uint8

// The scopes, by the streams that they add.
const (
	Named    Scope = iota // none
	Linked                // all linked streams
	Selected              // all linked streams, and all that the pattern selects
)

// MaxPaths bounds the named streams.
const MaxPaths = 8 * LinkBatch

// PathMemory is the memory of a path that waits.
func PathMemory(path string) int64 { return int64(len(path)) + 64 }

// Add names a stream, or widens the scope if there are too many.
func (in *Dirty) Add(path string) {
	if _, known := in.Paths[path]; known {
		return
	}
	if len(in.Paths) >= MaxPaths {
		in.Scope = Selected
		return
	}
	if in.Paths == nil {
		in.Paths = make(map[string]struct{})
	}
	in.Paths[path], in.Bytes = struct{}{}, in.Bytes+PathMemory(path)
}

// Remove removes a named stream.
func (in *Dirty) Remove(path string) {
	if _, known := in.Paths[path]; known {
		delete(in.Paths, path)
		in.Bytes -= PathMemory(path)
	}
}

// Empty reports whether the set has no stream.
func (in *Dirty) Empty() bool { return in.Scope == Named && len(in.Paths) == 0 }

// Large reports whether the set has a batch of streams to link, or needs a listing.
func (in *Dirty) Large() bool { return in.Scope == Selected || len(in.Paths) >= LinkBatch }

// Widen extends the scope.
func (in *Dirty) Widen(to Scope) { in.Scope = max(in.Scope, to) }

// Merge adds another set.
func (in *Dirty) Merge(other Dirty) {
	in.Widen(other.Scope)
	for path := range other.Paths {
		in.Add(path)
	}
}

// Backlog is the streams that a subscription's pattern selects and that may need a link. It is a
// value: a reconciliation returns the next one, and the scheduler keeps the old one after an error.
type Backlog struct {
	of      identity
	Paths   []string // oldest first; not changed in place
	Bytes   int64    // memory of the paths
	paused  bool     // there is no memory for paths, so no listing runs until they are linked
	Listing *Listing // the listing under way, which finds further paths
	relist  bool     // another listing must begin, because paths or reports were dropped
	Blocks  int      // number of mark blocks after the last listing of all streams

	suspended  *Listing  // a pruning one, which goes on after Listing
	unstored   *unstored // valid only together with Paths
	NoBookmark bool      // no bookmark is possible: there is no pattern, or groups give no stamps
}

// identity distinguishes a subscription from an earlier one with the same id. It has all that
// decides which streams need a link.
type identity struct {
	created int64
	hash    string
	closes  bool
}

func identityOf(head wake.Subscription) identity {
	return identity{head.Created, head.Hash, head.Closes}
}

// LinkBatch is the number of dirty streams that are linked without waiting for the end of a wake,
// and that are read in one call.
const LinkBatch = 1024

// minPrunedBlocks is the number of new blocks below which no listing is begun to find the marks of
// deleted streams.
const minPrunedBlocks = 64

// BelongsTo reports whether the backlog was built for this subscription.
func (b Backlog) BelongsTo(head wake.Subscription) bool { return b.of == identityOf(head) }

// Empty reports whether no stream can be waiting for a link.
func (b Backlog) Empty() bool { return len(b.Paths) == 0 && b.Listing == nil && !b.relist }

// WantsListing reports whether a listing has to go on. It pauses while enough paths wait for room.
func (b Backlog) WantsListing() bool {
	return (b.Listing != nil || b.relist) && len(b.Paths) < LinkBatch && (!b.paused || len(b.Paths) == 0)
}

// Shed returns the backlog with only its oldest path, which shows when there is room again.
func (b Backlog) Shed() Backlog {
	b.Paths, b.Bytes = []string{b.Paths[0]}, PathMemory(b.Paths[0])
	b.Listing, b.suspended, b.unstored, b.relist, b.paused = nil, nil, nil, true, true
	return b
}

// Adopt returns the backlog of a subscription as it was just read.
func (b Backlog) Adopt(head wake.Subscription, in Dirty) Backlog {
	if of := identityOf(head); b.of != of {
		b = Backlog{of: of, relist: true, NoBookmark: head.Config.Pattern == ""}
	}
	b.relist = (b.relist || b.Listing == nil && b.grown(head) || in.Scope == Selected) && head.Config.Pattern != ""
	return b
}

// grown reports whether all streams must be listed, to remove the marks of deleted ones. That is so
// when the blocks have doubled, so its cost is constant for each stream.
func (b Backlog) grown(head wake.Subscription) bool { return head.Blocks >= 2*b.Blocks+minPrunedBlocks }

// Requeue returns the backlog after LinkNew. waiting are its paths that still lack a link, and
// refused those of in. Beyond limit, paths are left to a listing.
func (b Backlog) Requeue(waiting, refused []string, in Dirty, limit int) Backlog {
	fresh := make(map[string]bool, len(refused))
	for _, path := range refused {
		fresh[path] = true
	}
	waiting = slices.DeleteFunc(waiting, func(path string) bool {
		_, changed := in.Paths[path]
		stays := fresh[path]
		delete(fresh, path) // it keeps its place
		return changed && !stays
	})
	for _, path := range refused {
		switch {
		case !fresh[path]:
		case len(waiting) < limit:
			waiting = append(waiting, path)
		default:
			b.relist = true
		}
	}
	b.Paths, b.Bytes = waiting, 0
	for _, path := range waiting {
		b.Bytes += PathMemory(path)
	}
	return b
}

// NoteOverflow stages whether streams wait for a link, and reports whether they have just begun to.
// The flag stays until a listing has shown that none is left.
func (m *Machine) NoteOverflow(b Backlog) (began bool) {
	before := m.Head.Overflow
	m.Head.Overflow = len(b.Paths) > 0 || before && !b.Empty()
	m.Changed = m.Changed || m.Head.Overflow != before
	return m.Head.Overflow && !before
}
