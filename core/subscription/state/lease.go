package state

import (
	"fmt"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// WakeIfPending stages a wake if one of the streams has unacknowledged bytes.
func (m *Machine) WakeIfPending(views []wake.View, now int64, wakeID string) bool {
	path, pending := wake.FirstPending(views)
	if pending {
		m.Set(m.Head.Wake(now, wakeID, path))
	}
	m.stamp(views, now)
	return pending
}

// Examine wakes an idle subscription if one of its dirty streams has unacknowledged bytes. all says
// that views has every link.
func (m *Machine) Examine(views []wake.View, all bool, now int64, wakeID string) {
	if !m.WakeIfPending(views, now, wakeID) && all && (m.Head.Failing() || m.Head.LastError.Reason != "" || m.Head.Since != 0) {
		m.Set(m.Head.Done()) // the work is gone, so no retry follows
		m.Head.Since = 0
	}
}

// stamp stages since when the streams are pending, if there is a commit anyway.
func (m *Machine) stamp(views []wake.View, now int64) {
	if !m.Changed {
		return
	}
	for _, view := range views {
		switch link := view.Link; {
		case view.Pending() && link.Since == 0:
			link.Since = view.PendingSince(now)
			m.put(link)
		case !view.Pending() && link.Since != 0:
			link.Since = 0
			m.put(link)
		}
	}
}

// Agree stages the terms that outlast a lease, and returns the length of the lease.
func (m *Machine) Agree(closes bool, leaseTTL *int64) (lease int64, err error) {
	if m.Head.Closes != closes {
		m.Head.Closes, m.Changed = closes, true
	}
	if leaseTTL == nil {
		return m.Head.Config.LeaseTTL, nil
	}
	return *leaseTTL, wake.CheckLease(*leaseTTL)
}

// Claim gives a worker the lease that Agree has returned. views has every link. Errors are
// wake.ErrNoPending or a *wake.HeldError.
func (m *Machine) Claim(views []wake.View, worker string, lease, now int64, wakeID string) error {
	if _, pending := wake.FirstPending(views); !pending {
		return wake.ErrNoPending
	}
	head, err := m.Head.Claim(now, worker, wakeID)
	if err == nil {
		head.Lease = lease
		m.Set(head.Renew(now))
		m.stamp(views, now)
	}
	return err
}

// Ack stages an ack. Once the worker has asked for work, links are dropped, replaced and moved
// during its lease, perhaps by the request that it now repeats. So its outdated acks are no error.
// It needs the link and its tail, or the tail and marks if MayBeMarked. If inJSON is true, the
// caller must check that the offset is not inside a message.
func (m *Machine) Ack(path string, offset stream.Offset, closed bool, now int64) (inJSON bool, err error) {
	link, ok := m.Links.Get(path)
	if !ok {
		return false, m.ackUnlinked(path, offset)
	}
	info, exists := m.tail(path)
	gone := link.Void(offset, info, exists) || exists && link.OtherStart(offset, info)
	if gone || m.Head.Listed && link.Passed(offset, info, exists) {
		return false, nil // the stream that was worked on is gone, or the cursor has moved on
	}
	view, ok := m.view(link)
	if !ok {
		return false, fmt.Errorf("%w: %q does not exist any more", wake.ErrInvalidOffset, path)
	}
	acked, err := view.Ack(offset)
	if err != nil {
		return false, err
	}
	inJSON, closed = info.JSON && acked.Acked.Position < info.Tail, closed && m.Head.Extended()
	if closed && (!info.Closed || acked.Acked.Position != info.Tail) {
		return inJSON, fmt.Errorf("%w: %s is not the tail of a closed stream %q", wake.ErrInvalidOffset, offset, path)
	}
	view.Link = acked
	view.CloseAcked = view.CloseAcked || closed
	if view.Pending() {
		view.Since = now // so streams with a backlog take turns
	}
	m.put(view.Link)
	if acked.Acked != link.Acked {
		m.Head.Since = 0
	}
	return inJSON, nil
}

// MayBeMarked reports whether an ack of a stream without a link depends on its marks.
func (m *Machine) MayBeMarked(path string) bool {
	return !m.Head.Listed && m.Head.Blocks > 0 && m.Head.Config.Selects(path) && wake.CheckPath(path) == nil
}

// ackUnlinked accepts the repeated ack of a stream whose link a mark has replaced.
func (m *Machine) ackUnlinked(path string, offset stream.Offset) error {
	if m.Head.Listed {
		return nil
	}
	if m.MayBeMarked(path) {
		info, _ := m.tail(path)
		if link, needed := m.Marks.blocks.Link(path, info); !needed && info.Closed {
			_, err := wake.View{Link: link, Info: info}.Ack(offset)
			return err
		}
	}
	return fmt.Errorf("%w: %q is not a stream of the subscription", wake.ErrInvalidOffset, path)
}

// AckShown moves the cursors to the tails that a webhook's request has shown. It needs their links.
func (m *Machine) AckShown(shown []wake.View) {
	for _, view := range shown {
		if link, ok := m.Links.Get(view.Path); ok && view.Later(link) {
			link.Stream, m.Head.Since = view.Stream, 0
			m.put(link.MoveTo(view.Tail()))
		}
	}
}

// ForgetSkipped ends the reports of skipped bytes in streams that the wake has shown and that have
// nothing else. A worker that acknowledges only messages would otherwise be woken for ever.
func (m *Machine) ForgetSkipped(links []wake.Link) {
	for _, link := range links {
		info, _ := m.tail(link.Path)
		if link.Skipped > 0 && m.Head.Page.Has(link.Path) && (wake.View{Link: link, Info: info}).Unread() == 0 {
			link.Skipped = 0
			m.put(link)
		}
	}
}

// Record stages an attempt at the work that begins at offset, and reports whether the cursor is
// there. It needs the link and its tail.
func (m *Machine) Record(path string, offset stream.Offset, attempt wake.Attempt) bool {
	link, ok := m.Links.Get(path)
	if !ok {
		return false
	}
	info, exists := m.tail(path)
	otherStream := link.Left(info, exists) || info.Check(offset) != nil || link.OtherStart(offset, info)
	if otherStream || info.Resolve(offset).Position != link.Acked.Position {
		return false
	}
	if growth := int64(len(attempt.Error) - len(link.Attempt.Error)); growth > 0 && m.node.Memory.Reserve(growth, growth*int64(m.Head.Links)) != nil {
		attempt.Error = "" // the counts matter more, and their memory was reserved with the link
	}
	if attempt != link.Attempt {
		link.Attempt = attempt
		m.put(link)
	}
	return true
}
