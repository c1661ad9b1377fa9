package transport

import (
	"bytes"
	"errors"
	"sync"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

var _ rpc.Starter = (*Transport)(nil)

var errNotConnected = errors.New("not connected")

// Start implements rpc.Starter. Unlike Call, it never waits for a dial, the window or space in the
// outbox.
func (t *Transport) Start(u rpc.Until, peer string, m rpc.Method, payload []byte, to rpc.Receiver) (rpc.Outbox, error) {
	p, err := t.peer(peer)
	if err != nil {
		return nil, err
	}
	c, up, _, _ := p.call.state()
	switch {
	case !up:
		return nil, unreachable(errNotConnected)
	case len(payload) > MaxCall:
		return nil, unreachable(ErrTooLarge)
	case len(payload) > wire.MaxBody:
		payload = bytes.Clone(payload) // the outbox keeps a message that it sends in fragments
	}
	s := &asyncCall{conn: c, method: m, calls: &p.calls, to: to}
	if u.Retryable {
		s.canceled = u.Cancel
	}
	p.calls.begin()
	if err := s.queue(payload); err != nil {
		p.calls.end(err)
		return nil, unreachable(err)
	}
	return c, nil
}

// Flush implements rpc.Outbox.
func (c *Conn) Flush() {
	if c.out.hasQueued() {
		c.flush(false)
	}
}

// asyncCall is the Waiter of a call for which no goroutine waits.
type asyncCall struct {
	conn   *Conn
	method rpc.Method
	calls  *CallStatus
	to     rpc.Receiver

	canceled    <-chan struct{} // rpc.Until.Cancel, if that may end the call
	wasCanceled bool            // canceled was closed at the last poll; guarded by pending.mu
}

func (s *asyncCall) queue(payload []byte) error {
	c := s.conn
	id, err := c.Expect(s, 0)
	if err != nil {
		return err
	}
	if _, err = c.queueParts(wire.Header{Kind: wire.Call, Channel: uint32(s.method), ID: id}, 0, [][]byte{payload}, nil); err != nil && c.Forget(id) {
		return err
	}
	if s.canceled != nil {
		c.cancelWatch.arm(c.pending)
	}
	return nil
}

// Answered implements Waiter.
func (s *asyncCall) Answered(m Message) {
	err := m.Err(s.conn.peer.Node)
	if err == nil {
		s.end(m.Own(), nil)
		return
	}
	s.end(nil, unreachable(err))
}

// Lost implements Waiter.
func (s *asyncCall) Lost(cause error) { s.end(nil, lost(cause)) }

func (s *asyncCall) end(answer []byte, err error) {
	s.calls.end(err)
	s.to.Receive(answer, err)
}

// cancelWatch ends the started calls of a connection whose rpc.Until.Cancel is closed. No goroutine
// selects on those channels, so one timer polls them for as long as there are such calls.
type cancelWatch struct {
	mu    sync.Mutex
	armed bool
}

// cancelPoll is the time between two polls. A call ends at the second poll that finds it canceled,
// which is answerGrace later on average.
const cancelPoll = answerGrace * 2 / 3

func (w *cancelWatch) arm(calls *pending) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.armed {
		w.armed = true
		time.AfterFunc(cancelPoll, func() { w.poll(calls) })
	}
}

func (w *cancelWatch) poll(calls *pending) {
	w.mu.Lock()
	w.armed = false
	w.mu.Unlock()
	remain := false
	calls.end(func(l timedWaiter) bool {
		s, ok := l.Waiter.(*asyncCall)
		if !ok || s.canceled == nil {
			return false
		}
		if s.wasCanceled {
			return true
		}
		select {
		case <-s.canceled:
			s.wasCanceled = true
		default:
		}
		remain = true
		return false
	}, errCanceled)
	if remain {
		w.arm(calls)
	}
}
