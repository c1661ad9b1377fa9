package httpapi

import (
	"context"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/base/invariants"
	"ursula/core/feed"
)

const (
	// holdTime is how long an early append waits for its predecessor. It covers a new connection
	// with TLS to another continent.
	holdTime = 500 * time.Millisecond

	// holdPause is the pause after an attempt that other writers of the stream have prompted, for
	// each smallBody of data. Refused attempts are written to the log too.
	holdPause = 16 * time.Millisecond

	// maxPrompted limits the attempts that changes of the stream prompt, because rate limits count
	// a request only once.
	maxPrompted = 12
)

// heldAppend is an earlyAppend that waits until its predecessor may have been applied, and is then
// proposed again. So the state machine decides as if the request had arrived later.
type heldAppend struct {
	*earlyAppend
	holds    *holds
	client   string
	conn     connectionKey
	charge   int64 // what it takes from the limit of holds
	deadline time.Time
	before   *heldAppend   // the nearest earlier append that was held first, or nil
	turn     chan struct{} // signalled when this server has seen the predecessor succeed
	done     chan struct{} // closed when the hold has ended
	watch    *feed.Watch   // nil until it is needed
}

// run makes attempts until the outcome is final or the deadline has passed, and then ends the hold.
// An attempt is never cut short by the deadline.
func (h *heldAppend) run(ctx context.Context) {
	defer h.holds.end(h)
	h.awaitEarlier(ctx)
	waiting, cancel := context.WithDeadline(ctx, h.deadline)
	defer cancel()
	var pause time.Duration
	for attempts := 1; !h.final && h.await(waiting, pause); attempts++ {
		missed := h.missing()
		h.retry()
		if h.final || waiting.Err() != nil {
			break
		}
		pause = h.pauseAfter(attempts, h.missing() == missed)
	}
	if h.latest.err == nil {
		// This precedes end, so that the next append finds its turn when it stops waiting for h.
		h.holds.applied(h.command.Name, &h.latest.result)
	}
	if !h.final {
		h.giveUp(ctx)
	}
}

// pauseAfter returns for how long changes of the stream are ignored after a refused attempt.
func (h *heldAppend) pauseAfter(attempts int, sameGap bool) time.Duration {
	switch {
	case attempts >= maxPrompted:
		return holdTime
	case sameGap:
		waited := holdTime - time.Until(h.deadline)
		return max(holdPause*time.Duration(1+len(h.command.Data)/smallBody), waited/2)
	}
	return 0
}

// giveUp ends a hold whose predecessor has not arrived. The stream may have been replaced during a
// pause, or without an event, and the response must then close the connection.
func (h *heldAppend) giveUp(ctx context.Context) {
	invariants.Mark("httpapi: the predecessor of a held append does not arrive")
	h.holds.suspend(h.conn)
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	h.lookUp(ctx)
}

// awaitEarlier waits for the earlier append that is held here, so that each change of the stream
// does not prompt attempts of both. That one has an earlier deadline, but may be in an attempt.
func (h *heldAppend) awaitEarlier(ctx context.Context) {
	before := h.before
	if before == nil {
		return
	}
	h.before = nil // or the last append of a long pipeline would keep all others in memory
	waiting, cancel := context.WithDeadline(ctx, h.deadline.Add(holdTime))
	defer cancel()
	select {
	case <-before.done:
		if before.latest.err == nil && incarnationOf(&before.latest.result) == h.incarnation {
			return
		}
	case <-waiting.Done():
	}
	h.confirmTurn(ctx)
}

// confirmTurn keeps a turn only if the stream is still the same. A turn that was signalled during
// awaitEarlier may be from before the stream was replaced.
func (h *heldAppend) confirmTurn(ctx context.Context) {
	if !h.takeTurn() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	if h.lookUp(ctx) != nil {
		dirty.Wake(h.turn)
	}
}

// await reports whether another attempt may succeed. It returns false when ctx ends, or the stream
// is gone.
//
// A predecessor that went through another server shows only as a change of the stream, which does
// not name its producer. await ignores changes during the pause.
func (h *heldAppend) await(ctx context.Context, pause time.Duration) bool {
	if h.takeTurn() {
		return true
	}
	if pause > 0 {
		timer := time.NewTimer(pause)
		defer timer.Stop()
		select {
		case <-h.turn:
			return true
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	for ctx.Err() == nil {
		changed := h.mark()
		// The read finds changes from before the watch, and dismisses events from before the
		// refusal.
		moved := h.hasMoved(ctx)
		if h.final {
			return false
		}
		if h.takeTurn() || moved {
			return true
		}
		select {
		case <-h.turn:
			return true
		case <-changed:
		case <-ctx.Done():
		}
	}
	return false
}

func (h *heldAppend) takeTurn() bool {
	select {
	case <-h.turn:
		return true
	default:
		return false
	}
}

// mark returns a channel that the stream's next change closes, or nil if all watches are in use.
func (h *heldAppend) mark() <-chan struct{} {
	if h.watch == nil {
		watch, err := h.holds.tails.Watch(h.command.Name)
		if err != nil {
			return nil
		}
		h.watch = watch
	}
	h.watch.Mark()
	return h.watch.Changed()
}

// hasMoved reports whether the stream is known to have grown or closed since the latest refusal.
func (h *heldAppend) hasMoved(ctx context.Context) bool {
	info := h.lookUp(ctx)
	return info != nil && (info.Closed || info.At(info.Tail) != h.latest.result.Next)
}
