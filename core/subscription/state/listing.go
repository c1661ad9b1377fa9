package state

import (
	"maps"
	"slices"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// minBookmarked is the number of streams from which a listing costs more than the commit of a first
// bookmark.
const minBookmarked = 1024

// Cursor is where a listing of streams goes on. Its maps are not changed in place.
type Cursor struct {
	Groups []GroupCursor // groups not fully listed; empty before the first step and after the last
	// Streams that have not changed after these stamps may be left out. Unless the map is nil,
	// expired streams are listed until a command records that: a corrected clock would revive them
	// without a change, behind the bookmark.
	After wake.Stamps
	// Reached has the stamps at which the groups' listings began. It lacks groups whose log may go
	// back, or whose members do not tell.
	Reached wake.Stamps
}

// GroupCursor is the first name that is not listed yet in a group.
type GroupCursor struct {
	Group uint32
	First stream.Name
	// After is the group's stamp in Cursor.After, or else that of its nearest ancestor that has
	// one.
	After uint64
}

// Listing is a pass over the streams of a pattern: all of them, or those that have changed since a
// bookmark. It runs in steps between the commits of the subscription, because one compare-and-set
// that spanned it would never succeed.
type Listing struct {
	Cursor Cursor
	marks  wake.Blocks // the marks at the start; nil unless all streams are listed
	unseen wake.Blocks // the marks whose streams it has not found so far; all steps share the map

	listed        int
	skippedCloses bool // see wake.Bookmark

	pruning bool // a bookmark exists, so the listing only looks for marks of deleted streams
	yields  bool // a pruning one has had its turn
}

// unstored is the bookmark of a listing that has ended. It can be stored once the streams that were
// found have links.
type unstored struct {
	wake.Bookmark
	found map[string]bool
}

// Begins reports whether the next step needs BeginListing. A listing that only prunes gives way, so
// it delays no wake.
func (b Backlog) Begins() bool { return b.Listing == nil || b.relist && b.Listing.yields }

// BeginListing returns the backlog with a new listing, given the stored bookmark, which is zero if
// there is none. It calls allMarks only if all streams have to be listed.
func (b Backlog) BeginListing(m *Machine, since wake.Bookmark, allMarks func() (wake.Blocks, error)) (Backlog, error) {
	if b.unstored != nil {
		since = b.unstored.Bookmark
	}
	if since.SkippedCloses && m.Head.Closes {
		since = wake.Bookmark{}
	}
	if b.Blocks == 0 {
		b.Blocks = since.Blocks
	}
	b.suspended, b.relist, b.paused = b.Listing, false, false
	changes := len(since.Stamps) > 0
	if !changes || b.suspended == nil && b.grown(m.Head) {
		marks, err := allMarks()
		if err != nil {
			return b, err
		}
		b.suspended = &Listing{Cursor: Cursor{After: wake.Stamps{}}, marks: marks, unseen: maps.Clone(marks), pruning: changes}
	}
	if changes {
		b.Listing = &Listing{Cursor: Cursor{After: since.Stamps}, skippedCloses: since.SkippedCloses}
		return b, nil
	}
	b.Listing, b.suspended = b.suspended, nil
	return b, nil
}

// NeedsMarks reports whether Visit needs the stream's marks to be loaded.
func (l *Listing) NeedsMarks() bool { return l.marks == nil }

// Visit records that a listing has found a stream, and reports whether that may need a link. It
// needs all links.
func (l *Listing) Visit(m *Machine, info stream.Info) bool {
	l.listed++
	path, marks := info.Name.Path(), l.marks
	if !m.Head.Config.Selects(path) {
		return false
	}
	if l.NeedsMarks() {
		marks = m.Marks.blocks
	} else {
		for mark := range wake.Marks(info) {
			l.unseen.Remove(mark)
		}
	}
	if stored := m.Links.find(path); stored != nil && stored.Stream == info.ID {
		return false
	}
	link, needed := m.newLink(marks, path, info)
	l.skippedCloses = l.skippedCloses || !needed && wake.View{Link: link, Info: info, Closes: true}.Pending()
	return needed
}

// EndStep returns the backlog after a step of its listing, which the caller has copied. After the
// last step of a listing of all streams it also returns the marks of deleted streams: their streams
// existed before the listing, which has every stream that lives throughout.
func (b Backlog) EndStep() (next Backlog, deleted wake.Blocks) {
	l := b.Listing
	if len(l.Cursor.Groups) > 0 {
		l.yields = l.pruning
		return b, nil
	}
	b.Listing = nil
	if b.suspended != nil {
		b.Listing, b.suspended = new(*b.suspended), nil
		b.Listing.yields = false
	}
	switch {
	case l.pruning:
		b.relist = true // its stamps are old, and the next bookmark has the new number of blocks
	case len(l.Cursor.Reached) == 0:
		b.NoBookmark = true
	case l.NeedsMarks() || l.listed >= minBookmarked:
		b.unstored = &unstored{wake.Bookmark{Stamps: l.Cursor.Reached, SkippedCloses: l.skippedCloses}, make(map[string]bool)}
		for _, path := range b.Paths {
			b.unstored.found[path] = true
		}
	}
	return b, l.unseen
}

// StoreBookmark stages the bookmark of the last listing, unless some of its streams still wait for
// a link.
func (m *Machine) StoreBookmark(b Backlog) Backlog {
	if b.unstored == nil || slices.ContainsFunc(b.Paths, func(path string) bool { return b.unstored.found[path] }) {
		return b
	}
	bookmark := b.unstored.Bookmark
	if bookmark.Blocks = b.Blocks; m.setBookmark(bookmark) {
		b.unstored = nil
	}
	return b
}

// setBookmark stages a bookmark if there is memory for it. Without one, listings only take longer.
func (m *Machine) setBookmark(b wake.Bookmark) bool {
	record := b.Encode()
	if m.node.Memory.Reserve(stream.MetadataMemory(BookmarkKey(m.Head.ID), record), 0) != nil {
		return false
	}
	m.bookmark, m.Changed = record, true
	return true
}
