package subscription

import (
	"context"
	"errors"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// needsEvent reports whether the event of an unclaimed wake must be written now: because the wake
// stream no longer has it, or because the stream was replaced by one that can take it. After an
// error the next patrol or retry decides.
func (r reconciler) needsEvent(ctx context.Context, d *draft, j *job, written bool) bool {
	cause := d.Head.Failure()
	unusable := cause == wake.WakeStreamMissing || cause == wake.WakeStreamClosed || cause == wake.WakeStreamNotJSON
	if d.Head.Phase != wake.Waking || !written && !unusable {
		return false
	}
	err := d.readTails(ctx, []string{d.Head.Config.WakeStream})
	info := d.Tails[d.Head.Config.WakeStream]
	exists := info.Name != ""
	switch {
	case err != nil:
		r.options.Log.Debug("wake stream is checked later", "id", d.Head.ID, "error", err)
		return false
	case written:
		return !exists || info.Check(*j.event) != nil || info.First >= j.event.Position
	}
	return exists && info.JSON && !info.Closed
}

// causeOf classifies the error of an append to a wake stream.
func causeOf(err error) wake.Failure {
	switch {
	case errors.Is(err, stream.ErrNotFound), errors.Is(err, stream.ErrGone):
		return wake.WakeStreamMissing
	case errors.Is(err, stream.ErrClosed):
		return wake.WakeStreamClosed
	case errors.Is(err, stream.ErrContentType):
		return wake.WakeStreamNotJSON
	case errors.Is(err, stream.ErrBucketFull), errors.Is(err, stream.ErrFull):
		return wake.WakeStreamFull
	}
	return wake.WakeStreamUnavailable
}

// wakeStream is a stream that takes the wake events of some entries. The scheduler follows it to
// learn that it is deleted or created. Appends do not reach the entries, because thousands may
// share the stream.
type wakeStream struct {
	incarnation uint64 // last reported incarnation; 0 if unknown or if the stream is gone
	entries     map[*entry]struct{}
}

// watch follows an entry's wake stream instead of the one before. name is "" for none.
func (s *scheduler) watch(e *entry, name stream.Name) {
	if name == e.wakeStream {
		return
	}
	if w := s.wakeStreams[e.wakeStream]; w != nil {
		delete(w.entries, e)
		if len(w.entries) == 0 {
			delete(s.wakeStreams, e.wakeStream)
			s.follower.Remove(feed.Stream(e.wakeStream))
		}
	}
	e.wakeStream = name
	if name == "" {
		return
	}
	if s.wakeStreams[name] == nil {
		s.wakeStreams[name] = &wakeStream{entries: make(map[*entry]struct{})}
		s.follower.Add(feed.Stream(name))
		s.hints.Unmute()
	}
	s.wakeStreams[name].entries[e] = struct{}{}
}

// wakeStreamOf returns the name of a subscription's wake stream, or "" if it has none.
func wakeStreamOf(head wake.Subscription) stream.Name {
	if head.Config.WakeStream == "" {
		return ""
	}
	return stream.Name(inBucket(head, head.Config.WakeStream))
}

// replaced records a report, and reports whether the stream may be another one than before, or
// gone.
func (w *wakeStream) replaced(change feed.Change) bool {
	before := w.incarnation
	w.incarnation = change.ID
	if change.Gone {
		w.incarnation = 0
	}
	return w.incarnation != before || before == 0
}
