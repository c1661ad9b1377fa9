package forward

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ursula/core/base/buffer"
	"ursula/core/base/rpc"
	"ursula/core/base/trace"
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
func New(id uint32, self string, local Local, calls rpc.Caller, readIndex *ReadIndex, clock func() int64) *Engine {
	return &Engine{Local: local, sender: sender{id: id, calls: calls}, self: self, readIndex: readIndex, clock: clock}
}

// retryDelay is the pause before a request is sent again: the node could not be reached, or does not know
// yet that it leads.
const retryDelay = 25 * time.Millisecond

// Propose implements group.Engine.
func (e *Engine) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	var waited retries
	for uncertain := false; ; {
		leader, changed := e.leader()
		r, err := e.propose(ctx, leader, c)
		if err == nil && uncertain {
			return r, retryOutcome(&r)
		}
		if err == nil || !mayRepeat(c, err) || !waited.pause(ctx, changed) {
			return r, err
		}
		uncertain = uncertain || errors.Is(err, group.ErrUnknownOutcome)
		if err := e.checkRoute(); err != nil {
			return r, err
		}
		e.counts.repeated.Add(1)
	}
}

func (e *Engine) propose(ctx context.Context, leader string, c *stream.Command) (stream.Result, error) {
	if leader != e.self {
		return e.send(ctx, leader, e.Local.LeaderReplaced(leader), rpc.Propose, c)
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
	var remote *remoteError
	switch {
	case errors.Is(err, group.ErrUnknownOutcome):
		return c.Resendable()
	case errors.Is(err, group.ErrNoLeader):
		return true
	case errors.Is(err, group.ErrShutdown):
		return errors.As(err, &remote) // the leader's node ends; this one does not
	}
	return false
}

// retryOutcome returns group.ErrUnknownOutcome if a command was refused that had been sent before without an outcome. The refusal is about
// the repetition only: the first one may have been carried out, and the stream have changed since, or it is still on its way.
func retryOutcome(r *stream.Result) error {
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
	t := time.NewTimer(retryDelay)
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
	return e.send(ctx, leader, e.Local.LeaderReplaced(leader), rpc.Drive, &stream.Command{Op: stream.OpActivate, Name: name, Fork: f})
}

// sender sends the commands of a group to other nodes.
type sender struct {
	id      uint32
	calls   rpc.Caller
	counts  counts
	buffers buffer.Pool  // for encoded commands
	tracer  trace.Tracer // nil: nothing is traced
	left    func() bool  // nil, or as Leave says
}

// Leave has requests that wait end with group.ErrShutdown once left reports true: requests for the group go another way
// then. Call it before the first request.
func (s *sender) Leave(left func() bool) { s.left = left }

// checkRoute returns nil while requests for the group go this way.
func (s *sender) checkRoute() error {
	if s.left != nil && s.left() {
		return errLeft
	}
	return nil
}

var errLeft = fmt.Errorf("%w here", group.ErrShutdown)

// send has the leader carry out a command. When replaced is closed, another node leads: the
// leader is left then if the command can be sent again.
func (s *sender) send(
	ctx context.Context, leader string, replaced <-chan struct{}, m rpc.Method, c *stream.Command,
) (stream.Result, error) {
	head, call := s.traced(ctx, leader, m)
	r, err := s.sendWith(ctx, leader, rpc.Until{Over: replaced, Again: c.Resendable()}, m, head, c)
	endSpan(call, err)
	if m == rpc.Propose {
		s.counts.sent(err)
	}
	return r, err
}

func (s *sender) sendWith(
	ctx context.Context, leader string, until rpc.Until, m rpc.Method, head []byte, c *stream.Command,
) (stream.Result, error) {
	encoded := stream.AppendCommand(s.buffers.Get(len(c.Data)+commandOverhead), c)
	answer, err := s.calls.CallUntil(ctx, until, leader, m, head, encoded)
	s.buffers.Put(encoded)
	if err != nil {
		return stream.Result{}, callError(err)
	}
	return decodeOutcome(leader, answer)
}

// commandOverhead is what most commands take beside their data, in bytes.
const commandOverhead = 512

// callError says what a call means that has no answer.
func callError(err error) error {
	if errors.Is(err, rpc.ErrUnreachable) {
		return fmt.Errorf("%w: %w", group.ErrNoLeader, err)
	}
	return fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
}

// callWatch notices calls that take long. It does not set its timer for each call: when the timer
// fires, it looks at the call that is under way. The mutex of the batches guards it.
type callWatch struct {
	current     *batch    // under way; nil if none is
	began       time.Time // when now began
	slow        bool      // now takes long
	silentSince time.Time // when the first of the calls in a row without a response began; zero after a response, and while no call is under way
	timer       *time.Timer
	armed       bool // the timer runs

	ctx    context.Context // of calls, until one times out
	cancel context.CancelFunc
}

const (
	// callTimeout bounds a call. A leader that waits that long has lost its lease.
	callTimeout = 2 * time.Second
	// hedgeDelay is after how long a response is late, and other nodes are asked too.
	hedgeDelay = 20 * time.Millisecond
)

// startWatch notes that a call begins, and returns its context.
func (b *requestQueue) startWatch(c *batch) context.Context {
	b.current, b.began = c, time.Now()
	if b.silentSince.IsZero() {
		b.silentSince = b.began
	}
	if !b.armed {
		b.setTimer(hedgeDelay)
	}
	return b.ctx
}

func (b *requestQueue) setTimer(d time.Duration) {
	b.armed = true
	if b.timer == nil {
		b.timer = time.AfterFunc(d, b.onTimer)
		return
	}
	b.timer.Reset(d)
}

func (b *requestQueue) stopTimer() {
	b.timer.Stop()
	b.armed, b.slow = false, false
}

// onTimer wakes the readers of a call that takes long, and of the next one, and cancels the call
// when it times out.
func (b *requestQueue) onTimer() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.armed = false
	if b.current == nil {
		return
	}
	switch took := time.Since(b.began); {
	case took < hedgeDelay:
		b.setTimer(hedgeDelay - took)
	case took < callTimeout:
		b.markSilent()
		b.slow = true
		b.current.markLate()
		if b.next != nil {
			b.next.markLate()
		}
		b.setTimer(callTimeout - took)
	default:
		b.cancel()
		b.ctx, b.cancel = context.WithCancel(context.Background())
		b.setTimer(hedgeDelay)
	}
}

// markLate notes that a call is late.
func (c *batch) markLate() {
	if !c.late {
		c.late = true
		close(c.doneOrLate)
	}
}

// Stats count the commands of a group that were sent to other nodes since the start.
type Stats struct {
	Done     uint64 // the leader carried it out, refusals of the group's state among them
	NoLeader uint64 // no leader was where one was believed to be
	Unknown  uint64 // the outcome is unknown
	Refused  uint64 // the leader did not take it for another reason: it is full, or ends
	Repeated uint64 // it was tried again, here or elsewhere
}

// Add returns the sum.
func (s Stats) Add(o Stats) Stats {
	return Stats{
		Done: s.Done + o.Done, NoLeader: s.NoLeader + o.NoLeader, Unknown: s.Unknown + o.Unknown,
		Refused: s.Refused + o.Refused, Repeated: s.Repeated + o.Repeated,
	}
}

// counts are an engine's Stats as they grow.
type counts struct{ done, noLeader, unknown, refused, repeated atomic.Uint64 }

// sent counts a command that another node was asked to carry out.
func (c *counts) sent(err error) {
	switch {
	case err == nil:
		c.done.Add(1)
	case errors.Is(err, group.ErrUnknownOutcome):
		c.unknown.Add(1)
	case errors.Is(err, group.ErrNoLeader):
		c.noLeader.Add(1)
	default:
		c.refused.Add(1)
	}
}

// Stats may be called at any time.
func (s *sender) Stats() Stats {
	c := &s.counts
	return Stats{
		Done: c.done.Load(), NoLeader: c.noLeader.Load(), Unknown: c.unknown.Load(),
		Refused: c.refused.Load(), Repeated: c.repeated.Load(),
	}
}

// ReadIndexStats count the read-index requests of a node since the start.
type ReadIndexStats struct {
	Requests uint64
	Calls    uint64 // that carried them; requests share calls
}

// Stats may be called at any time.
func (r *ReadIndex) Stats() ReadIndexStats {
	return ReadIndexStats{Requests: r.requests.Load(), Calls: r.called.Load()}
}
