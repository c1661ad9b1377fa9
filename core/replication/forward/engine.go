package forward

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ursula/core/base/buffer"
	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/rpc"
	"ursula/core/base/stats"
	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Engine is a group.Engine that forwards Propose and Confirm to the group's leader. The other
// methods of group.Engine use this node's own replica.
type Engine struct {
	Local
	sender
	self      string
	readIndex *ReadIndex
	clock     func() int64
	skew      atomic.Pointer[skew]
}

// New returns the engine of the given group. self is the id of this node.
func New(id uint32, self string, local Local, calls rpc.Caller, readIndex *ReadIndex, clock func() int64) *Engine {
	return &Engine{Local: local, id: id, calls: calls, counts: new(Stats), self: self, readIndex: readIndex, clock: clock}
}

// retryDelay is the wait before a request is resent, for example to a node that was unreachable or
// did not know yet that it is the leader.
const retryDelay = 25 * time.Millisecond

// Propose implements group.Engine. If a resent command is refused, the error is
// group.ErrUnknownOutcome, and the result still has the refusal, so that the caller can follow a
// split.
func (e *Engine) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	var waited retries
	var attempts Attempts
	for {
		leader, changed := e.leader()
		if attempts.uncertain {
			invariants.Mark("forward: a command is resent after an unknown outcome")
		}
		buggify.Delay("forward: between choosing the leader and proposing")
		r, err := e.propose(ctx, leader, c)
		attempts.Note(err)
		if err == nil || !mayRepeat(c, err) || !waited.pause(ctx, changed) {
			return r, attempts.Outcome(&r, err)
		}
		if err := e.checkRoute(); err != nil {
			return r, attempts.Outcome(&r, err)
		}
		e.counts.Repeated.Add(1)
	}
}

func (e *Engine) propose(ctx context.Context, leader string, c *stream.Command) (stream.Result, error) {
	if leader != e.self {
		return e.send(ctx, leader, e.Local.LeaderReplaced(leader), rpc.Propose, c)
	}
	ctx, cancel, err := e.await(ctx)
	if err != nil {
		return stream.Result{}, err
	}
	defer cancel()
	return e.Local.Propose(ctx, c)
}

// await returns a context that limits the wait for an election to electionTimeout. An excluded node
// waits for no election, and gets ErrExcluded.
func (e *Engine) await(ctx context.Context) (context.Context, context.CancelFunc, error) {
	if e.Local.Leads() {
		return ctx, func() {}, nil
	}
	if err := e.checkExcluded(); err != nil {
		return nil, nil, err
	}
	ctx, cancel := group.LimitElectionWait(ctx, e.Local, electionTimeout)
	return ctx, cancel, nil
}

// leader returns the node to send a request to, which is normally the group's leader. While no
// leader is known, it returns this node. The request then goes to the local engine, which waits for
// the election.
func (e *Engine) leader() (id string, changed <-chan struct{}) {
	if e.Local.Leads() {
		return e.self, nil
	}
	if id, changed = e.Local.Leader(); id == "" {
		id = e.self
	}
	return id, changed
}

// mayRepeat reports whether it is safe to resend a command that failed with err. It is safe if the
// command was certainly not executed, or if the group would recognize the resent command as a
// duplicate.
func mayRepeat(c *stream.Command, err error) bool {
	var remote *remoteError
	switch {
	case errors.Is(err, group.ErrUnknownOutcome):
		return c.Resendable()
	case group.MissedLeader(err):
		return true
	case errors.Is(err, group.ErrShutdown):
		// Retry only if the leader's node is shutting down, not this one.
		return errors.As(err, &remote)
	}
	return false
}

// retries holds the deadline after which a request is no longer retried. If the deadline is zero,
// the first call of pause sets it. That way, a request that succeeds at once never reads the clock.
type retries struct{ end time.Time }

// retryTimeout is how long a request is retried.
const retryTimeout = 10 * time.Second

// pause waits for retryDelay or a change of leader. It reports whether the caller should make
// another attempt.
func (r *retries) pause(ctx context.Context, changed <-chan struct{}) bool {
	if r.end.IsZero() {
		r.end = time.Now().Add(retryTimeout)
	}
	buggify.Delay("forward: before a request is resent")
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

// Drive asks the leader to finish creating a pending (not yet visible) fork. It does not retry,
// because this node may be the next leader. Every new leader also finishes its group's pending
// forks by itself.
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
	counts  *Stats
	buffers buffer.Pool  // buffers for encoded commands
	tracer  trace.Tracer // nil disables tracing
	left    func() bool  // set by Leave; may be nil

	excluded func() bool // set by GiveUpWhile; may be nil
}

// Leave registers the callback left, which reports whether the node has stopped using this sender
// for the group. That happens, for example, when the node drops its replica and switches to a
// Remote. Requests that are waiting for a retry in this sender then fail with group.ErrShutdown.
// Call Leave before the first request.
func (s *sender) Leave(left func() bool) { s.left = left }

// checkRoute returns errLeft if the node no longer uses this sender (see Leave), and otherwise the
// result of checkExcluded.
func (s *sender) checkRoute() error {
	if s.left != nil && s.left() {
		return errLeft
	}
	return s.checkExcluded()
}

var errLeft = fmt.Errorf("%w here", group.ErrShutdown)

// ErrExcluded reports that a request has missed the leader, and that waiting for one is pointless.
// It wraps group.ErrNoLeader, so whatever works without a leader goes on.
var ErrExcluded = fmt.Errorf("%w here: the other members refuse this node", group.ErrNoLeader)

// GiveUpWhile registers the callback excluded, which reports whether the other members refuse this
// node. While they do, a request fails with ErrExcluded instead of being retried. Call GiveUpWhile
// before the first request.
func (s *sender) GiveUpWhile(excluded func() bool) { s.excluded = excluded }

func (s *sender) checkExcluded() error {
	if s.excluded != nil && s.excluded() {
		return ErrExcluded
	}
	return nil
}

// send sends a command to the leader and returns its result.
//
// The channel "replaced" is closed when another node becomes the leader. If that happens, send
// gives up at once, provided that the command has not been sent yet or is safe to resend. Otherwise
// send keeps waiting, because only the old leader's response can tell whether the command was
// executed.
func (s *sender) send(
	ctx context.Context, leader string, replaced <-chan struct{}, m rpc.Method, c *stream.Command,
) (stream.Result, error) {
	head, call := s.traced(ctx, leader, m)
	r, err := s.sendWith(ctx, leader, rpc.Until{Cancel: replaced, Retryable: c.Resendable(), Priority: c.Op.HasPriority()}, m, head, c)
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

// commandOverhead estimates the encoded size of a command without its data, to size buffers.
const commandOverhead = 512

// callError classifies a call that got no response. If the node was busy or unreachable, the
// command was not executed. Otherwise its outcome is unknown.
func callError(err error) error {
	if errors.Is(err, rpc.ErrBusy) {
		return fmt.Errorf("%w: %w", group.ErrOverloaded, err)
	}
	if errors.Is(err, rpc.ErrUnreachable) {
		return fmt.Errorf("%w: %w", group.ErrNoLeader, err)
	}
	return fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err)
}

// callWatch detects slow read-index calls. It is part of a requestQueue, which has one call in
// flight at a time, and whose mutex guards all fields. Resetting a timer for each call would be
// costly, so one timer keeps running across calls. Whenever it fires, onTimer checks how long the
// current call has taken.
type callWatch struct {
	current *batch    // the call in flight, or nil
	began   time.Time // when the call in flight was sent
	slow    bool      // the call in flight has taken longer than hedgeDelay
	// silentSince is the start of the current series of unanswered calls. It is zero after a
	// response, and while idle.
	silentSince time.Time
	timer       *time.Timer
	armed       bool // the timer is running

	ctx    context.Context // shared by all calls; replaced when one times out
	cancel context.CancelFunc
}

const (
	// callTimeout is the longest wait for the response to a read-index call. Waiting longer would
	// be pointless: a leader that cannot reach a majority steps down after its Raft lease timeout,
	// which is typically shorter than this.
	callTimeout = 2 * time.Second
	// hedgeDelay is the time after which the response to a read-index call counts as late.
	// ReadIndex.Verify, for example, first asks only as many voters as it needs to confirm a
	// leader's term. If one of their responses is late, it asks all voters.
	hedgeDelay = 20 * time.Millisecond
)

// startWatch starts timing the call that sends c (see onTimer), and returns the context for that
// call.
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

// onTimer checks how long the call in flight has taken.
//   - After hedgeDelay, it marks the batch of requests in that call as late, which wakes the reads
//     that wait for the batch. It marks the next batch as late too, because that one cannot be sent
//     until this call ends.
//   - After callTimeout, it cancels the call.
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

// markLate records that the batch's response is overdue (see hedgeDelay), and wakes the reads that
// wait for it.
func (c *batch) markLate() {
	if !c.late {
		c.late = true
		close(c.doneOrLate)
	}
}

// Stats counts the commands that this node has forwarded since it started, by outcome.
type Stats struct {
	Done     stats.Counter // the leader applied the command, even if the state machine refused it
	NoLeader stats.Counter // the target was unreachable or not the leader
	Unknown  stats.Counter // the outcome is unknown
	Refused  stats.Counter // the leader refused for another reason, such as overload or shutdown
	Repeated stats.Counter // retries of a command, on this node's engine or on another node
}

// sent counts the outcome of a forwarded command.
func (c *Stats) sent(err error) {
	switch {
	case err == nil:
		c.Done.Add(1)
	case errors.Is(err, group.ErrUnknownOutcome):
		c.Unknown.Add(1)
	case errors.Is(err, group.ErrNoLeader):
		c.NoLeader.Add(1)
	default:
		c.Refused.Add(1)
	}
}

// Stats returns the current counts. It may be called at any time.
func (s *sender) Stats() Stats { return stats.Snapshot(s.counts) }

// CountIn makes the sender count its commands in the given Stats, which other senders may share.
// Call it before the first request.
func (s *sender) CountIn(total *Stats) { s.counts = total }

// ReadIndexStats counts the read-index requests that a node has sent since it started.
type ReadIndexStats struct {
	Requests stats.Counter
	Calls    stats.Counter // calls that carried the requests; one call carries many
}

// Stats returns the current counts. It may be called at any time.
func (r *ReadIndex) Stats() ReadIndexStats { return stats.Snapshot(&r.count) }
