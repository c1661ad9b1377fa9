package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

// MaxCall bounds the payload of a call, and of its answer, in bytes.
const MaxCall = 48 << 20

var (
	_ rpc.Caller = (*Transport)(nil)
	_ rpc.Mux    = (*Transport)(nil)
)

// Call sends a request to a peer and returns its answer. The parts of the payload are sent
// one after the other. The caller may reuse them when Call returns.
//
// It fails with ErrUnreachable, ErrLost or a *RemoteError. The handler has not run, and will
// not, in the first case only.
func (t *Transport) Call(ctx context.Context, peer string, m rpc.Method, payload ...[]byte) (answer []byte, err error) {
	return t.CallUntil(ctx, rpc.Until{}, peer, m, payload...)
}

// CallUntil is Call that may end earlier.
func (t *Transport) CallUntil(ctx context.Context, u rpc.Until, peer string, m rpc.Method, payload ...[]byte) (answer []byte, err error) {
	if n := size(payload); n > MaxCall {
		return nil, unreachable(fmt.Errorf("%w: call of %d bytes, limit %d", ErrTooLarge, n, MaxCall))
	}
	p, err := t.peer(peer)
	if err != nil {
		return nil, err
	}
	p.calls.begin()
	defer func() { p.calls.end(err) }()
	c, err := p.call.get(ctx, u.Cancel)
	if err != nil {
		return nil, err
	}
	mode := Wait | Priority
	if window := c.windows[m]; window != nil && !u.Priority {
		err = window.acquire(ctx, u.Cancel)
		if err != nil {
			return nil, err
		}
		defer window.release()
		mode = Wait
	}
	w := &call{conn: c, done: make(chan struct{})}
	id, err := c.Expect(w, 0)
	if err != nil {
		return nil, err
	}
	w.header = wire.Header{Kind: wire.Call, Channel: uint32(m), ID: id}
	w.large, err = c.sendParts(w.header, mode, payload, ctx.Done())
	if err != nil && c.Forget(id) {
		if ctx.Err() != nil && !errors.Is(err, ErrUnreachable) {
			// ctx ended while the outbox was full.
			err = busy(context.Cause(ctx))
		}
		return nil, err
	}
	return w.wait(ctx, u)
}

// call waits for the answer to a call.
type call struct {
	conn   *Conn
	header wire.Header
	large  *large        // the request, if it is sent in fragments
	done   chan struct{} // closed when the others are set
	answer []byte
	err    error // the peer's
	lost   error // why there is no answer
}

// Answered implements Waiter.
func (w *call) Answered(m Message) {
	w.err = m.Err(w.conn.peer.Node)
	if w.err == nil {
		w.answer = m.Own()
	}
	close(w.done)
}

// Lost implements Waiter.
func (w *call) Lost(cause error) {
	w.lost = cause
	close(w.done)
}

func (w *call) wait(ctx context.Context, u rpc.Until) ([]byte, error) {
	var cause error
	select {
	case <-w.done:
	case <-u.Cancel:
		if w.withdraw() && w.conn.Forget(w.header.ID) {
			return nil, unreachable(errCanceled)
		}
		cause = w.waitAfterCancel(ctx, u.Retryable)
	case <-ctx.Done():
		cause = context.Cause(ctx)
	}
	if cause != nil {
		if w.conn.Forget(w.header.ID) {
			return nil, w.abandon(cause)
		}
		<-w.done // Answered or Lost is about to close it
	}
	if w.lost != nil {
		return nil, w.abandon(w.lost)
	}
	return w.answer, w.err
}

// abandon cancels the call at the peer. A request that was not sent completely has certainly not
// been executed.
func (w *call) abandon(cause error) error {
	if w.withdraw() {
		if w.lost == nil { // the connection is up, but too slow
			return busy(cause)
		}
		return unreachable(cause)
	}
	// If even this does not fit, the connection is about to fail.
	_ = w.conn.Send(w.cancel(), Urgent, nil, nil)
	return lost(cause)
}

// withdraw removes a fragmented request from the outbox, and reports whether any fragments were
// unsent.
func (w *call) withdraw() bool {
	if w.large == nil {
		return false
	}
	b := wire.Begin(nil, w.cancel())
	wire.Finish(b)
	return w.conn.out.drop(w.large, b)
}

func (w *call) cancel() wire.Header { return wire.Header{Kind: wire.Cancel, ID: w.header.ID} }

// Notify sends a one-way message (a notice) of up to 64 KiB. It never blocks, and returns false if
// the peer is not connected or the outbox is full. Notices may be lost or reordered.
func (t *Transport) Notify(peer string, m rpc.Method, payload []byte) bool {
	p, err := t.peer(peer)
	if err != nil || len(payload) > wire.MaxBody {
		return false
	}
	c, up, _, _ := p.call.state()
	if !up {
		return false
	}
	_, err = c.sendParts(wire.Header{Kind: wire.Notice, Channel: uint32(m)}, priorityOf(m), [][]byte{payload}, nil)
	return err == nil
}

var errCanceled = errors.New("the call is over")

// answerGrace is how long a call still waits after rpc.Until.Cancel is closed. A live peer answers
// within it, which is cheaper than a retry.
const answerGrace = 100 * time.Millisecond

// waitAfterCancel waits for the answer after rpc.Until.Cancel is closed: for answerGrace if the
// call may be retried, and otherwise until ctx ends. It returns nil if the call has completed.
func (w *call) waitAfterCancel(ctx context.Context, again bool) error {
	var late <-chan time.Time
	if again {
		t := time.NewTimer(answerGrace)
		defer t.Stop()
		late = t.C
	}
	select {
	case <-w.done:
		return nil
	case <-late:
		return errCanceled
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Waiter waits for the answer to one request. Exactly one of its methods is called, once, on
// a goroutine that must not block.
type Waiter interface {
	Answered(m Message)
	// Lost is given the reason why there will be no answer.
	Lost(cause error)
}

// pending holds the requests of a connection that have no answer yet. It never uses an id
// again, so an answer that nobody waits for is a late one, and is dropped.
type pending struct {
	mu      sync.Mutex
	last    uint64
	waiters map[uint64]timedWaiter
	err     error
}

type timedWaiter struct {
	Waiter
	deadline uint64 // tick of the connection's monitor; 0 for no limit
}

func newPending() *pending { return &pending{waiters: map[uint64]timedWaiter{}} }

// Expect registers w for the answer to a request that is about to be sent, and returns the
// request's id. A timeout of 0 means none.
func (c *Conn) Expect(w Waiter, timeout time.Duration) (id uint64, err error) {
	until := uint64(0)
	if timeout > 0 {
		until = c.monitor.deadline(timeout)
	}
	return c.pending.add(w, until)
}

// Forget ends the wait for an answer. It returns false if the waiter was called, or is about
// to be.
func (c *Conn) Forget(id uint64) bool { return c.pending.claim(id) != nil }

func (p *pending) add(w Waiter, until uint64) (id uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return 0, p.err
	}
	p.last++
	p.waiters[p.last] = timedWaiter{w, until}
	return p.last, nil
}

func (p *pending) claim(id uint64) Waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.waiters[id].Waiter
	delete(p.waiters, id)
	return w
}

// receiveAnswer hands an answer to its waiter.
func (c *Conn) receiveAnswer(m Message) error {
	if !m.Kind.IsAnswer() {
		return wire.ErrMalformed
	}
	if m.Kind == wire.Call.Answer() && m.ID == goAwayID {
		c.goAway()
	} else if w := c.pending.claim(m.ID); w != nil {
		w.Answered(m)
	}
	return nil
}

// expire fails the waiters whose deadline is before tick.
func (p *pending) expire(tick uint64, cause error) {
	p.end(func(l timedWaiter) bool { return l.deadline != 0 && l.deadline < tick }, cause)
}

// refuse makes future requests fail. It reports whether this is the first call.
func (p *pending) refuse(cause error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := p.err == nil
	p.err = unreachable(cause)
	return first
}

func (p *pending) empty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.waiters) == 0
}

// fail fails all current and future requests.
func (p *pending) fail(cause error) {
	p.refuse(cause)
	p.end(func(timedWaiter) bool { return true }, cause)
}

func (p *pending) end(which func(timedWaiter) bool, cause error) {
	var ended []Waiter
	p.mu.Lock()
	for id, l := range p.waiters {
		if which(l) {
			ended = append(ended, l.Waiter)
			delete(p.waiters, id)
		}
	}
	p.mu.Unlock()
	for _, w := range ended {
		w.Lost(cause)
	}
}
