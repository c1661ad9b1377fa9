package httpapi

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/feed"
	"ursula/core/stream"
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

// heldAppend is an append that was refused because it has overtaken an earlier one of its producer.
// It waits until that may have been applied, and is then proposed again. So the state machine
// decides as if the request had arrived later.
type heldAppend struct {
	holds    *holds
	command  *stream.Command
	client   string
	conn     connectionKey
	charge   int64 // what it takes from the limit of holds
	deadline time.Time
	before   <-chan struct{} // done of the nearest earlier append that was held first, or nil
	turn     chan struct{}   // signalled when this server has seen the predecessor succeed
	done     chan struct{}   // closed when the hold has ended
	watch    *feed.Watch     // nil until it is needed
}

// missingSeq reports whether err refuses an append because earlier sequence numbers are missing,
// and returns the first of them.
func missingSeq(err error) (seq uint64, isEarly bool) {
	refused, ok := errors.AsType[*stream.ProducerError](err)
	if !ok {
		return 0, false
	}
	// A new epoch expects 0. A range that overlaps accepted numbers is not early.
	return refused.Expected, !errors.Is(err, stream.ErrStaleEpoch) && refused.Received > refused.Expected
}

func firstSeq(c *stream.Command) uint64 { return c.Producer.Seq - c.SeqSpan }

// run ends the hold, and returns the outcome of the append's last attempt. result and err are the
// refusal of the first. An attempt is never cut short by the deadline, and only a refusal is
// followed by another one, so an unknown outcome is reported as such.
func (h *heldAppend) run(ctx context.Context, result stream.Result, err error, attempt func() (stream.Result, error)) (stream.Result, error) {
	defer h.holds.end(h)
	h.awaitEarlier(ctx)
	waiting, cancel := context.WithDeadline(ctx, h.deadline)
	defer cancel()
	missing, _ := missingSeq(err)
	var pause time.Duration
	for attempts := 1; ctx.Err() == nil && h.await(waiting, result.Next, pause); attempts++ {
		buggify.Delay("httpapi: before a held append is proposed again")
		result, err = attempt()
		next, isEarly := missingSeq(err)
		if !isEarly {
			if err == nil {
				h.holds.applied(h.command.Name, result.Producer)
			}
			return result, err
		}
		if waiting.Err() != nil {
			break
		}
		switch {
		case attempts >= maxPrompted:
			pause = holdTime
		case next == missing:
			waited := holdTime - time.Until(h.deadline)
			pause = max(holdPause*time.Duration(1+len(h.command.Data)/smallBody), waited/2)
		default:
			pause = 0
		}
		missing = next
	}
	invariants.Mark("httpapi: the predecessor of a held append does not arrive")
	h.holds.suspend(h.conn)
	return result, err
}

// awaitEarlier waits for the earlier append that is held here, so that each change of the stream
// does not prompt attempts of both. That one has an earlier deadline, but may be in an attempt.
func (h *heldAppend) awaitEarlier(ctx context.Context) {
	if h.before == nil {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, h.deadline.Add(holdTime))
	defer cancel()
	select {
	case <-h.before:
	case <-ctx.Done():
	}
}

// await reports whether another attempt may succeed, or returns false when ctx ends. tail is where
// the stream ended at the last refusal.
//
// A predecessor that went through another server shows only as a change of the stream, which does
// not name its producer. await ignores changes during the pause.
func (h *heldAppend) await(ctx context.Context, tail stream.Offset, pause time.Duration) bool {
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
		if moved := h.hasMoved(ctx, tail); h.takeTurn() || moved {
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

// hasMoved reports whether the stream is known to be no longer open with this tail.
func (h *heldAppend) hasMoved(ctx context.Context, tail stream.Offset) bool {
	info, err := h.holds.present.Head(ctx, h.command.Name)
	if err != nil {
		return errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone)
	}
	return info.Closed || info.At(info.Tail) != tail
}
