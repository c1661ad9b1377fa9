package wake

import (
	"cmp"
	"fmt"

	"ursula/core/stream"
)

// Link is a subscription's cursor in one stream.
type Link struct {
	Path     string
	Explicit bool          // asked for by name, not only by the pattern
	Stream   uint64        // incarnation that Acked belongs to; 0 until there was one
	Acked    stream.Offset // everything before it is processed, or skipped
	Skipped  uint64        // bytes that were trimmed before they were processed, since the last ack

	CloseAcked bool // the stream's close is processed too, or came before the link
	// Since is a time by which the work at the cursor was waiting, in Unix milliseconds, or 0 if
	// unknown.
	Since   int64
	Attempt Attempt
}

// MoveTo returns the link with another cursor, and without what described the work at the old one.
func (l Link) MoveTo(to stream.Offset) Link {
	return Link{Path: l.Path, Explicit: l.Explicit, Stream: l.Stream, Acked: to}
}

// Resume returns the link with its cursor moved back to where the stream's lost bytes began.
func (l Link) Resume(info stream.Info) Link {
	resume := info.Resume(l.Acked)
	if resume.Position < info.Base {
		resume = info.At(info.Base)
	}
	moved := l.MoveTo(resume)
	moved.Skipped = l.Skipped
	return moved
}

// Type is the link's type as clients see it.
func (l Link) Type() string {
	if l.Explicit {
		return "explicit"
	}
	return "glob"
}

// LinkAtTail links a stream whose existing bytes do not matter to the subscription.
func LinkAtTail(path string, explicit bool, info stream.Info) Link {
	return Link{Path: path, Explicit: explicit, Stream: info.ID, Acked: info.At(info.Tail), CloseAcked: info.Closed}
}

// LinkAtBase links a stream that is younger than the subscription. What a fork inherited was
// appended elsewhere and is not pending.
func LinkAtBase(path string, explicit bool, info stream.Info) Link {
	return Link{Path: path, Explicit: explicit, Stream: info.ID, Acked: info.At(info.Base)}
}

// Follow brings the link up to date with the stream that exists now under its path: info, or none
// when exists is false. A stream that was deleted and made again is another one: everything in it
// is pending. A link by name waits for it, and keeps its cursor in case the same stream comes back;
// a link by the pattern is dropped meanwhile (keep is false).
func (l Link) Follow(info stream.Info, exists, selected bool) (next Link, keep bool) {
	switch {
	case !exists:
		return l, l.Explicit
	case l.Stream == info.ID && info.Lost(l.Acked):
		return l.Resume(info), true
	case l.Stream == info.ID:
		return l, true
	}
	return LinkAtBase(l.Path, l.Explicit, info), l.Explicit || selected
}

// Left reports whether the stream of the cursor is gone, whatever exists under its path now.
func (l Link) Left(info stream.Info, exists bool) bool { return !exists || info.ID != l.Stream }

// Void reports whether the stream of the cursor is gone, and may have issued an offset. The link
// does not know all its incarnations, since a restore adds one and a fork has its source's. So that
// is the cursor itself, and any offset that a successor refuses.
func (l Link) Void(o stream.Offset, info stream.Info, exists bool) bool {
	switch {
	case !l.Left(info, exists):
		return false
	case o.Incarnation == l.Stream, l.Acked.Legacy() && o.Migrated():
		return true
	}
	return l.Stream != 0 && (!exists || o == l.Acked || info.Check(o) != nil)
}

// OtherStart reports whether an offset is position 0 of another stream than info. Info.Check
// accepts such an offset, because no bytes come before it. But a worker's report is about one
// stream, whose attempts and handled close must not pass to its successor.
func (l Link) OtherStart(o stream.Offset, info stream.Info) bool {
	resolved := info.Resolve(o)
	// The cursor may have an incarnation from before a restore.
	isCursor := l.Stream == info.ID && resolved == l.Acked
	return resolved.Position == 0 && !isCursor && info.OtherIncarnation(o) != 0
}

// Passed reports whether an offset is of another stream than the one that exists now, or lies
// before the cursor.
func (l Link) Passed(o stream.Offset, info stream.Info, exists bool) bool {
	return !exists || info.Check(o) != nil || l.Stream == info.ID && info.Resolve(o).Position < l.Acked.Position
}

// View is a link with its stream's current state.
type View struct {
	Link
	Info   stream.Info
	Closes bool // see Subscription.Closes
}

// Tail is the offset after the stream's last byte.
func (v View) Tail() stream.Offset { return v.Info.At(v.Info.Tail) }

// Pending reports whether the stream has bytes that are not acknowledged, or a worker has yet to
// learn of skipped ones or of the close.
func (v View) Pending() bool {
	return v.Unread() > 0 || v.Skipped > 0 || v.Closes && v.Info.Closed && !v.CloseAcked
}

// PendingSince returns a time since which a pending stream has waited at least. Without a recorded
// one, that is its last write.
func (v View) PendingSince(now int64) int64 { return min(cmp.Or(v.Since, v.Info.Touched, now), now) }

// Unread returns the number of bytes after the cursor.
func (v View) Unread() uint64 { return v.Info.Tail - min(v.Acked.Position, v.Info.Tail) }

// Skip moves the cursor past trimmed bytes, and returns their number.
func (v View) Skip() (View, uint64) {
	bytes := v.Info.First - min(v.Acked.Position, v.Info.First)
	if bytes > 0 {
		skipped := v.Skipped + bytes
		v.Link = v.MoveTo(v.Info.At(v.Info.First))
		v.Skipped = skipped
	}
	return v, bytes
}

// Later reports whether the view's tail lies beyond a link's cursor, perhaps in a later incarnation
// of the stream: their numbers rise.
func (v View) Later(l Link) bool {
	return v.Stream > l.Stream || v.Stream == l.Stream && v.Info.Tail > l.Acked.Position
}

// Ack moves the cursor to an offset. It returns an error that wraps ErrInvalidOffset when the
// offset is of another stream, lies before the cursor, or beyond the tail.
func (v View) Ack(to stream.Offset) (Link, error) {
	to = v.Info.Resolve(to)
	err := v.Info.Check(to)
	switch {
	case err != nil:
		return v.Link, fmt.Errorf("%w: %s of %q: %w", ErrInvalidOffset, to, v.Path, err)
	case to.Position < v.Acked.Position:
		return v.Link, fmt.Errorf("%w: %s lies before the cursor of %q", ErrInvalidOffset, to, v.Path)
	case to.Position > v.Info.Tail:
		return v.Link, fmt.Errorf("%w: %s lies beyond the tail of %q", ErrInvalidOffset, to, v.Path)
	}
	link := v.MoveTo(v.Info.At(to.Position))
	link.CloseAcked = v.CloseAcked && to.Position == v.Acked.Position
	return link, nil
}

// FirstPending returns the path of the first pending view.
func FirstPending(views []View) (path string, ok bool) {
	for _, view := range views {
		if view.Pending() {
			return view.Path, true
		}
	}
	return "", false
}
