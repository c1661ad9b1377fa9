package httpapi

import (
	"context"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/base/invariants"
	"ursula/core/feed"
)

const (
	// earlyWait is how long an early append waits for its predecessor. It covers a new connection
	// with TLS to another continent.
	earlyWait = 500 * time.Millisecond

	// earlyPause slows an early append on a busy stream. Appends of other writers prompt attempts
	// that are refused again, and each is written to the log. So such an attempt is followed by a
	// pause of at least earlyPause for each smallBody of data.
	earlyPause = 16 * time.Millisecond

	// maxPrompted limits the attempts that changes of the stream prompt, because rate limits count
	// a request only once.
	maxPrompted = 12
)

// waitingAppend is an earlyAppend that waits until its predecessor may have been applied, and is
// then proposed again. So the state machine decides as if the request had arrived later.
type waitingAppend struct {
	*earlyAppend
	waits    *earlyWaits
	client   string
	conn     connectionKey
	charge   int64 // what it takes from the limit of earlyWaits
	deadline time.Time
	before   *waitingAppend // the nearest earlier append that was already waiting, or nil
	turn     chan struct{}  // signalled when this server has seen the predecessor succeed
	done     chan struct{}  // closed when the wait has ended
	watch    *feed.Watch    // nil until it is needed
}

// run makes attempts until the outcome is final or the deadline has passed, and then ends the wait.
// An attempt is never cut short by the deadline.
func (w *waitingAppend) run(ctx context.Context) {
	defer w.waits.end(w)
	w.awaitEarlier(ctx)
	waiting, cancel := context.WithDeadline(ctx, w.deadline)
	defer cancel()
	var pause time.Duration
	for attempts := 1; !w.final; attempts++ {
		maySucceed := w.await(waiting, pause)
		if !maySucceed {
			break
		}
		missed := w.missing()
		w.retry()
		if w.final || waiting.Err() != nil {
			break
		}
		sameGap := w.missing() == missed
		pause = w.pauseAfter(attempts, sameGap)
	}
	if w.latest.err == nil {
		// This precedes end, so that the next append finds its turn when it stops waiting for w.
		w.waits.applied(w.command.Name, &w.latest.result)
	}
	if !w.final {
		w.giveUp(ctx)
	}
}

// pauseAfter returns for how long changes of the stream are ignored after a refused attempt.
func (w *waitingAppend) pauseAfter(attempts int, sameGap bool) time.Duration {
	switch {
	case attempts >= maxPrompted:
		return earlyWait
	case sameGap:
		waited := earlyWait - time.Until(w.deadline)
		return max(earlyPause*time.Duration(1+len(w.command.Data)/smallBody), waited/2)
	}
	return 0
}

// giveUp ends a wait whose predecessor has not arrived. The stream may have been replaced during a
// pause, or without an event, and the response must then close the connection.
func (w *waitingAppend) giveUp(ctx context.Context) {
	invariants.Mark("httpapi: the predecessor of an early append does not arrive")
	w.waits.suspend(w.conn)
	ctx, cancel := context.WithTimeout(ctx, earlyWait)
	defer cancel()
	w.lookUp(ctx)
}

// awaitEarlier waits for the earlier append that waits on this server, so that each change of the
// stream does not prompt attempts of both. The earlier append has an earlier deadline, but may be
// in an attempt.
func (w *waitingAppend) awaitEarlier(ctx context.Context) {
	before := w.before
	if before == nil {
		return
	}
	w.before = nil // or the last append of a long pipeline would keep all others in memory
	waiting, cancel := context.WithDeadline(ctx, w.deadline.Add(earlyWait))
	defer cancel()
	select {
	case <-before.done:
		if before.latest.err == nil && incarnationOf(&before.latest.result) == w.incarnation {
			return
		}
	case <-waiting.Done():
	}
	w.confirmTurn(ctx)
}

// confirmTurn keeps a turn only if the stream is still the same. A turn that was signalled during
// awaitEarlier may be from before the stream was replaced.
func (w *waitingAppend) confirmTurn(ctx context.Context) {
	if !w.takeTurn() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, earlyWait)
	defer cancel()
	if w.lookUp(ctx) != nil {
		dirty.Wake(w.turn)
	}
}

// await reports whether another attempt may succeed. It returns false when ctx ends, or the stream
// is gone.
//
// A predecessor that went through another server shows only as a change of the stream, which does
// not name its producer. await ignores changes during the pause.
func (w *waitingAppend) await(ctx context.Context, pause time.Duration) bool {
	if w.takeTurn() {
		return true
	}
	if pause > 0 {
		timer := time.NewTimer(pause)
		defer timer.Stop()
		select {
		case <-w.turn:
			return true
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	for ctx.Err() == nil {
		changed := w.mark()
		// The read finds changes from before the watch, and dismisses events from before the
		// refusal.
		moved := w.hasMoved(ctx)
		if w.final {
			return false
		}
		if w.takeTurn() || moved {
			return true
		}
		select {
		case <-w.turn:
			return true
		case <-changed:
		case <-ctx.Done():
		}
	}
	return false
}

// takeTurn consumes the signal in w.turn without blocking, and reports whether there was one.
func (w *waitingAppend) takeTurn() bool {
	select {
	case <-w.turn:
		return true
	default:
		return false
	}
}

// mark returns a channel that the stream's next change closes, or nil if all watches are in use.
func (w *waitingAppend) mark() <-chan struct{} {
	if w.watch == nil {
		watch, err := w.waits.tails.Watch(w.command.Name)
		if err != nil {
			return nil
		}
		w.watch = watch
	}
	w.watch.Mark()
	return w.watch.Changed()
}

// hasMoved reports whether the stream is known to have grown or closed since the latest refusal.
func (w *waitingAppend) hasMoved(ctx context.Context) bool {
	info := w.lookUp(ctx)
	return info != nil && (info.Closed || info.At(info.Tail) != w.latest.result.Next)
}
