package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"ursula/core/base/quota"
	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

// A call is offered to its method's InlineHandler, AsyncHandler and Handler, in that order, until
// one accepts it.

// InlineHandler handles a call or notice inline, on the goroutine that reads the connection, so it
// must not block. The payload is valid until it returns. If ok is false, the next handler is tried.
type InlineHandler func(from string, payload []byte) (answer []byte, ok bool)

// AsyncHandler starts an asynchronous call on the goroutine that reads the connection, so it must
// not block. It owns the payload. If ok is true, it must eventually answer through reply; no
// goroutine waits meanwhile. It is not notified of cancellation.
type AsyncHandler func(from string, payload []byte, reply *Reply) (ok bool)

// HandleInline sets a method's InlineHandler. The method needs a Handler too.
func (t *Transport) HandleInline(m rpc.Method, p InlineHandler) { t.inlineHandlers[m].Store(&p) }

// HandleAsync sets a method's AsyncHandler. The method needs a Handler too.
func (t *Transport) HandleAsync(m rpc.Method, l AsyncHandler) { t.asyncHandlers[m].Store(&l) }

// Handle sets a method's Handler. Until then its calls fail with a RemoteError that has the
// text of rpc.Unanswered.
func (t *Transport) Handle(m rpc.Method, h rpc.Handler) { t.handlers[m].Store(&h) }

// Bounds of the calls of one peer and one method that are under way.
const (
	maxCalls     = 512
	maxCallBytes = 256 << 20 // total payload limit; a call of one frame may exceed it
)

// callLoad is what counts against those bounds.
type callLoad struct{ calls, bytes int }

// callMemory counts the payloads above wire.MaxBody of all peers (see Options.CallBytes). The zero
// value has no limit.
type callMemory struct{ clients, cluster *quota.Counter }

func newCallMemory(limit int64) callMemory {
	return callMemory{clients: quota.NewCounter(limit), cluster: quota.NewCounter(limit)}
}

func (m callMemory) of(call wire.Header) *quota.Counter {
	if rpc.Method(call.Channel).ForClients() {
		return m.clients
	}
	return m.cluster
}

// callServer answers the calls that arrive on one connection.
type callServer struct {
	t *Transport
	c *Conn

	mu      sync.Mutex
	loads   [256]callLoad                 // by rpc.Method
	cancels map[uint64]context.CancelFunc // cancel functions of running handlers, by call id
}

func newCallServer(t *Transport, c *Conn) *callServer {
	return &callServer{t: t, c: c, cancels: map[uint64]context.CancelFunc{}}
}

// receive runs on the goroutine that reads the connection.
func (s *callServer) receive(m Message) error {
	switch m.Kind {
	case wire.Cancel:
		s.cancel(m.ID)
		return nil
	case wire.Call, wire.Notice:
	default:
		return s.c.Refuse(m.Header, wire.Failed, "unknown request")
	}
	if m.Channel >= uint32(len(s.t.handlers)) || s.t.handlers[m.Channel].Load() == nil {
		return s.refuse(m.Header, wire.Failed, rpc.Unanswered(m.Channel).Error())
	}
	if from := s.c.peer.Node; IsEdge(from) && !s.t.options.Edges.call(rpc.Method(m.Channel)) {
		return s.refuse(m.Header, wire.Failed, fmt.Sprintf("edges must not call method %d", m.Channel))
	}
	if m.dropped {
		return s.refuse(m.Header, wire.Busy, "")
	}
	if answered, err := s.tryInline(m); answered || err != nil {
		return err
	}
	if !s.admit(m) {
		return s.refuse(m.Header, wire.Busy, "")
	}
	payload := m.Own()
	if !s.tryAsync(m.Header, payload) {
		s.run(*s.t.handlers[m.Channel].Load(), m.Header, payload)
	}
	return nil
}

func (s *callServer) tryInline(m Message) (answered bool, err error) {
	p := s.t.inlineHandlers[m.Channel].Load()
	if p == nil {
		return false, nil
	}
	answer, ok := (*p)(s.c.peer.Node, m.body)
	if !ok || len(answer) > wire.MaxBody {
		return false, nil
	}
	if m.Kind == wire.Notice {
		return true, nil
	}
	return true, s.c.Answer(m.Answer(0), func(b []byte) ([]byte, error) { return append(b, answer...), nil })
}

func (s *callServer) tryAsync(h wire.Header, payload []byte) bool {
	l := s.t.asyncHandlers[h.Channel].Load()
	if l == nil || h.Kind != wire.Call {
		return false
	}
	return (*l)(s.c.peer.Node, payload, &Reply{server: s, header: h, size: len(payload)})
}

// refuse answers a call. It drops a notice.
func (s *callServer) refuse(h wire.Header, flags wire.Flags, text string) error {
	if h.Kind == wire.Notice {
		return nil
	}
	return s.c.Refuse(h, flags, text)
}

func (s *callServer) admit(m Message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	load := &s.loads[m.Channel]
	if load.calls >= maxCalls {
		return false
	}
	if size := len(m.body); size > wire.MaxBody {
		if load.bytes+size > maxCallBytes || !s.t.callMemory.of(m.Header).Take(size, 0) {
			return false
		}
	}
	load.calls++
	load.bytes += len(m.body)
	return true
}

func (s *callServer) run(handle rpc.Handler, h wire.Header, payload []byte) {
	ctx, cancel := context.WithCancel(s.c.ctx)
	if h.Kind == wire.Call {
		s.mu.Lock()
		s.cancels[h.ID] = cancel
		s.mu.Unlock()
	}
	s.t.done.Go(func() {
		defer cancel()
		defer s.end(h, len(payload))
		answer, err := handle(ctx, s.c.peer.Node, payload)
		if h.Kind == wire.Call {
			s.answer(ctx, h, answer, err)
		}
	})
}

func (s *callServer) end(h wire.Header, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	load := &s.loads[h.Channel]
	load.calls--
	load.bytes -= size
	if size > wire.MaxBody {
		s.t.callMemory.of(h).Release(size)
	}
	if h.Kind == wire.Call {
		delete(s.cancels, h.ID)
	}
}

// answer sends the answer, unless ctx ends first: the caller has then given up, or lost the
// connection.
func (s *callServer) answer(ctx context.Context, h wire.Header, answer []byte, err error) {
	if ctx.Err() != nil {
		return
	}
	if err == nil && len(answer) > MaxCall {
		err = fmt.Errorf("%w: answer of %d bytes, limit %d", ErrTooLarge, len(answer), MaxCall)
	}
	var flags wire.Flags
	if err != nil {
		flags, answer = wire.Failed, []byte(err.Error())
	}
	_, _ = s.c.sendParts(h.Answer(flags), Wait|priorityOf(rpc.Method(h.Channel)), [][]byte{answer}, ctx.Done())
}

func (s *callServer) cancel(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cancel := s.cancels[id]; cancel != nil {
		cancel()
	}
}

// Reply answers one call that an AsyncHandler has taken. Its methods do not block.
type Reply struct {
	server *callServer
	header wire.Header // header of the call
	size   int         // size of the call's payload
}

// Answer queues the answer, for Send to write. Call it once. If the outbox is full, a goroutine
// waits and the call stays in flight, which applies backpressure to a peer that does not read.
func (r *Reply) Answer(answer []byte) {
	if len(answer) <= wire.MaxBody {
		_, err := r.server.c.queueParts(r.header.Answer(0), 0, [][]byte{answer}, nil)
		if !errors.Is(err, errFull) {
			r.server.end(r.header, r.size)
			return
		}
	}
	go func() {
		defer r.server.end(r.header, r.size)
		r.server.answer(r.server.c.ctx, r.header, answer, nil)
	}()
}

// Send writes all answers that are queued on the call's connection.
func (r *Reply) Send() {
	if c := r.server.c; c.out.hasQueued() {
		c.flush(true)
	}
}
