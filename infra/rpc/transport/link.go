package transport

import (
	"context"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
)

// redial is the schedule of attempts to connect.
func redial() backoff.Schedule {
	return backoff.Schedule{First: 50 * time.Millisecond, Longest: time.Second}
}

// carrier is an established connection.
type carrier interface {
	run() error // runs until the connection ends; returns why
	fail(error) // ends it
	admitted() (peer PeerIdentity, class Class)
}

// link maintains a connection of one class to one peer, redialing with backoff.
type link[C carrier] struct {
	dial    func(context.Context, *traffic) (C, error)
	changed func()
	recheck func(carrier) // asks Admit again, once the connection is current
	traffic traffic
	wake    chan struct{} // capacity 1: dial now

	mu      sync.Mutex
	current C
	up      bool
	closed  bool
	dialing chan struct{} // closed when the attempt under way ends; nil while none is
	err     error         // why it is not up
}

func newLink[C carrier](t *Transport, dial func(context.Context, *traffic) (C, error)) *link[C] {
	return &link[C]{
		dial: dial, changed: t.notifyChanged, recheck: t.recheck, wake: make(chan struct{}, 1), dialing: make(chan struct{}),
	}
}

// redialWait is how long get waits for an attempt after a failure. Attempts to reach a silent peer
// take seconds each, and the caller may have another peer to ask.
const redialWait = 250 * time.Millisecond

// get returns the connection. It waits for a dial in progress, until canceled is closed, but not
// for a retry.
func (l *link[C]) get(ctx context.Context, canceled <-chan struct{}) (C, error) {
	c, up, dialing, err := l.state()
	if !up && dialing != nil {
		var late <-chan time.Time
		if err != nil {
			late = time.After(redialWait)
		}
		select {
		case <-dialing:
		case <-late:
		case <-canceled:
			return c, unreachable(errCanceled)
		case <-ctx.Done():
			return c, unreachable(context.Cause(ctx))
		}
		c, up, _, err = l.state()
	}
	if !up {
		return c, unreachable(err)
	}
	return c, nil
}

func (l *link[C]) state() (C, bool, chan struct{}, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current, l.up, l.dialing, l.err
}

// run keeps the connection until ctx ends.
func (l *link[C]) run(ctx context.Context, report func(error)) {
	pause := backoff.Backoff{Schedule: redial()}
	for ctx.Err() == nil {
		l.begin()
		c, err := l.dial(ctx, &l.traffic)
		if err == nil {
			pause.Reset()
			l.established(c)
			err = c.run()
		}
		l.ended(err)
		if ctx.Err() == nil {
			report(err)
			l.sleep(ctx, pause.Next())
		}
	}
}

func (l *link[C]) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dialing == nil {
		l.dialing = make(chan struct{})
	}
}

func (l *link[C]) established(c C) {
	if l.set(c, true, nil) {
		c.fail(ErrClosed)
	}
	l.recheck(c)
	l.changed()
}

func (l *link[C]) ended(err error) {
	var none C
	l.set(none, false, err)
	l.changed()
}

// set records the outcome of a dial or the loss of the connection, and reports whether the link is
// closed.
func (l *link[C]) set(c C, up bool, err error) (closed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current, l.up, l.err = c, up, err
	if l.dialing != nil {
		close(l.dialing)
		l.dialing = nil
	}
	return l.closed
}

func (l *link[C]) sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-l.wake:
	case <-ctx.Done():
	}
}

// redial skips the current backoff.
func (l *link[C]) redial() { dirty.Wake(l.wake) }

// close ends the connection. The context of run must have ended before.
func (l *link[C]) close() {
	l.mu.Lock()
	l.closed = true
	c, up := l.current, l.up
	l.mu.Unlock()
	if up {
		c.fail(ErrClosed)
	}
}
