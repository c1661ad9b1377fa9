package forward

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Engine is a group.Engine that proposes and confirms wherever its group is led.
// Everything else is about this node's own replica.
type Engine struct {
	Local
	sender
	self      string
	readIndex *ReadIndex
	clock     func() int64
	skew      atomic.Pointer[skew]
}

// New returns the engine of group id on node self.
func New(id uint32, self string, local Local, calls Caller, readIndex *ReadIndex, clock func() int64) *Engine {
	return &Engine{Local: local, sender: sender{id: id, calls: calls}, self: self, readIndex: readIndex, clock: clock}
}

// tryAgain is the pause before a request is sent again: the node could not be reached, or does not know
// yet that it leads.
const tryAgain = 25 * time.Millisecond

// Propose implements group.Engine.
func (e *Engine) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	var waited retries
	for doubtful := false; ; {
		leader, changed := e.leader()
		r, err := e.propose(ctx, leader, c)
		if err == nil && doubtful {
			return r, repeated(&r)
		}
		if err == nil || !mayRepeat(c, err) || !waited.pause(ctx, changed) {
			return r, err
		}
		doubtful = doubtful || errors.Is(err, group.ErrUnknownOutcome)
		if err := e.stay(); err != nil {
			return r, err
		}
		e.counts.repeated.Add(1)
	}
}

func (e *Engine) propose(ctx context.Context, leader string, c *stream.Command) (stream.Result, error) {
	if leader != e.self {
		return e.send(ctx, leader, e.Local.Succeeded(leader), MethodPropose, c)
	}
	ctx, cancel := e.await(ctx)
	defer cancel()
	return e.Local.Propose(ctx, c)
}

// await bounds the wait for an election. While this node leads it costs nothing.
func (e *Engine) await(ctx context.Context) (context.Context, context.CancelFunc) {
	if e.Local.Leads() {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, electionTimeout)
}

// leader returns the node to ask. While no leader is known, that is this node, whose own engine waits
// for the election.
func (e *Engine) leader() (id string, changed <-chan struct{}) {
	if e.Local.Leads() {
		return e.self, nil
	}
	if id, changed = e.Local.Leader(); id == "" {
		id = e.self
	}
	return id, changed
}

// mayRepeat reports whether a command can be sent again after err: the group did not carry it out, or
// recognises it.
func mayRepeat(c *stream.Command, err error) bool {
	var there *remoteError
	switch {
	case errors.Is(err, group.ErrUnknownOutcome):
		return recognised(c)
	case errors.Is(err, group.ErrNoLeader):
		return true
	case errors.Is(err, group.ErrShutdown):
		return errors.As(err, &there) // the leader's node ends; this one does not
	}
	return false
}

// recognised reports whether the group recognises a command that it has carried out before.
func recognised(c *stream.Command) bool {
	if c.Op == stream.OpTransaction {
		return !slices.ContainsFunc(c.Appends, func(a stream.Command) bool { return a.Producer.ID == "" })
	}
	return c.Producer.ID != "" || c.Op == stream.OpTouch
}

// repeated returns group.ErrUnknownOutcome if a command was refused that had been sent before without an outcome. The refusal is about
// the repetition only: the first one may have been carried out, and the stream have changed since, or it is still on its way.
func repeated(r *stream.Result) error {
	if r.Err == nil || errors.Is(r.Err, stream.ErrMoved) { // the other group knows
		return nil
	}
	return fmt.Errorf("%w: it was sent again and refused: %v", group.ErrUnknownOutcome, r.Err)
}

// retries bound how long a request is sent again. The time begins with the first pause, so that a
// request which succeeds at once does not read the clock.
type retries struct{ end time.Time }

// retryTimeout is how long a request is sent again.
const retryTimeout = 10 * time.Second

// pause waits before the next attempt. It returns false when there is to be none.
func (r *retries) pause(ctx context.Context, changed <-chan struct{}) bool {
	if r.end.IsZero() {
		r.end = time.Now().Add(retryTimeout)
	}
	t := time.NewTimer(tryAgain)
	defer t.Stop()
	select {
	case <-t.C:
	case <-changed:
	case <-ctx.Done():
		return false
	}
	return time.Now().Before(r.end)
}

// Drive has the leader complete a pending fork. It is not sent again: every new leader finds the fork and
// completes it.
func (e *Engine) Drive(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	leader, _ := e.leader()
	if leader == e.self {
		return stream.Result{}, group.ErrNoLeader
	}
	return e.send(ctx, leader, e.Local.Succeeded(leader), MethodDrive, &stream.Command{Op: stream.OpActivate, Name: name, Fork: f})
}
