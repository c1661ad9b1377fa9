package transport

import (
	"bufio"
	"context"
	"net"
	"sync/atomic"
	"time"

	"ursula/core/base/socket"
	"ursula/infra/rpc/transport/wire"
)

// readBytes holds a whole frame, so that the reader need not copy it.
const readBytes = 128 << 10

// Conn carries requests from one node to another, and their answers back. The side that
// dialed sends the requests.
type Conn struct {
	net     net.Conn
	traffic *traffic
	peer    Identity
	class   Class
	dialed  bool

	pending  *pending
	receive  func(Message) error // on the reader's goroutine
	answered bool                // the reader has queued answers that are not written yet
	monitor  monitor

	out     *outbox
	writing atomic.Bool  // a goroutine writes: the writer, or a sender that found no other
	batch   []byte       // what that goroutine writes; reused
	socket  *socket.Conn // nil if only the writer can write
	rest    chan []byte  // the part of a sender's batch that the socket did not take
	blocked atomic.Bool  // the writer is in a write that may block

	ctx    context.Context // ends with the connection; its cause says why
	cancel context.CancelCauseFunc
}

func newConn(o *opened, tick time.Duration) *Conn {
	c := &Conn{
		net: o.conn, traffic: o.traffic, dialed: o.dialed, peer: o.peer, class: o.class,
		out: newOutbox(), pending: newPending(), socket: socketOf(o.conn), rest: make(chan []byte, 1),
	}
	c.receive = c.pending.receive
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.monitor.tick = tick
	return c
}

// run carries frames until the connection ends, and returns why.
func (c *Conn) run() error {
	written := make(chan struct{})
	go func() {
		defer close(written)
		c.write()
	}()
	c.monitor.start(c)
	c.fail(c.read())
	<-written
	return context.Cause(c.ctx)
}

// Peer is the node at the other end.
func (c *Conn) Peer() Identity { return c.peer }

func (c *Conn) admitted() (Identity, Class) { return c.peer, c.class }

// fail ends the connection. Only the first cause counts.
func (c *Conn) fail(cause error) {
	c.cancel(cause)
	cause = context.Cause(c.ctx)
	_ = c.net.Close()
	c.out.close(unreachable(cause))
	c.pending.fail(cause)
	c.monitor.stop()
}

func (c *Conn) read() error {
	r, partial := bufio.NewReaderSize(c.net, readBytes), assembler{}
	for {
		if c.answered && !holdsFrame(r) {
			c.answered = false
			c.flush(true)
		}
		head, err := r.Peek(wire.HeaderSize)
		if err != nil {
			return err
		}
		h, err := wire.Parse(head)
		if err != nil {
			return err
		}
		frame, err := r.Peek(wire.HeaderSize + h.Length)
		if err != nil {
			return err
		}
		if err := c.frame(h, frame, partial); err != nil {
			return err
		}
		_, _ = r.Discard(len(frame)) // Peek has returned as many
	}
}

// holdsFrame reports whether the reader can take the next frame without waiting.
func holdsFrame(r *bufio.Reader) bool {
	if r.Buffered() < wire.HeaderSize {
		return false
	}
	head, _ := r.Peek(wire.HeaderSize)
	h, err := wire.Parse(head)
	return err != nil || r.Buffered() >= wire.HeaderSize+h.Length
}

func (c *Conn) frame(h wire.Header, frame []byte, partial assembler) error {
	body, err := h.Body(frame)
	if err != nil {
		return err
	}
	switch h.Kind {
	case wire.Ping:
		return c.Answer(wire.Header{Kind: wire.Pong}, nil)
	case wire.Pong:
		return nil
	case wire.Cancel:
		delete(partial, h.ID)
	}
	m, whole, err := partial.add(h, body)
	if err != nil || !whole {
		return err
	}
	return c.receive(m)
}
