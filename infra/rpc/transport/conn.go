package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

// readBytes holds a whole frame, so that the reader need not copy it.
const readBytes = 128 << 10

// Conn carries requests from one node to another, and their answers back. The side that
// dialed sends the requests.
type Conn struct {
	net     io.ReadWriter                 // writes are buffered in base, and never block
	blocks  *wire.BlockWriter             // writes to net; nil if the peer knows no blocks
	secret  func(rpc.Method, []byte) bool // Options.Secret
	base    *baseConn
	peer    PeerIdentity
	class   Class
	dialed  bool
	version byte

	pending  *pending
	partial  assembler
	receive  func(Message) error // called on the reader's goroutine
	answered bool                // the reader has queued answers that are not written yet
	monitor  monitor

	windows     map[rpc.Method]window // never changes
	cancelWatch cancelWatch

	out     *outbox
	writing atomic.Bool   // held by the goroutine that writes: the writer, or a sender in flush
	batch   batch         // the batch being written by the holder of writing
	handoff chan struct{} // a sender leaves the rest of its batch to the writer
	blocked atomic.Bool   // the writer is in a write that may block

	ctx    context.Context // ends with the connection; its cause says why
	cancel context.CancelCauseFunc
}

func newConn(o *opened, tick time.Duration, shortOfCPU func() bool) *Conn {
	c := &Conn{
		net:     o.conn,
		base:    o.base,
		dialed:  o.dialed,
		peer:    o.peer,
		class:   o.class,
		version: o.version,
		out:     newOutbox(),
		pending: newPending(),
		windows: newWindows(),
		handoff: make(chan struct{}, 1),
	}
	c.base.startBuffering()
	if o.compresses() {
		c.blocks = wire.NewBlockWriter(c.net, o.version, shortOfCPU)
	}
	c.receive = c.receiveAnswer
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
func (c *Conn) Peer() PeerIdentity { return c.peer }

func (c *Conn) admitted() (PeerIdentity, Class) { return c.peer, c.class }

// fail ends the connection. Only the first cause counts.
func (c *Conn) fail(cause error) {
	c.cancel(cause)
	cause = context.Cause(c.ctx)
	_ = c.base.Close()
	c.out.close(unreachable(cause))
	c.pending.fail(cause)
	c.monitor.stop()
}

func (c *Conn) read() error {
	from := io.Reader(c.net)
	if c.blocks != nil {
		from = wire.NewBlockReader(from, c.version)
	}
	r := bufio.NewReaderSize(from, readBytes)
	defer c.partial.close()
	for {
		if c.answered && !hasFrame(r) {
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
		if err := c.frame(h, frame); err != nil {
			return err
		}
		_, _ = r.Discard(len(frame)) // cannot fail after Peek
	}
}

// hasFrame reports whether the next frame can be read without blocking.
func hasFrame(r *bufio.Reader) bool {
	if r.Buffered() < wire.HeaderSize {
		return false
	}
	head, _ := r.Peek(wire.HeaderSize)
	h, err := wire.Parse(head)
	return err != nil || r.Buffered() >= wire.HeaderSize+h.Length
}

func (c *Conn) frame(h wire.Header, frame []byte) error {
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
		c.partial.forget(h.ID)
	}
	m, whole, err := c.partial.add(h, body)
	if err != nil || !whole {
		return err
	}
	return c.receive(m)
}

// Message is a whole request or answer. Its body is the reader's buffer, which changes when
// the receiver returns, unless it is owned.
type Message struct {
	wire.Header
	body  []byte
	owned bool

	dropped bool // a call without its body, for which there was no memory
}

// Body returns the body, which is valid until the receiver returns.
func (m Message) Body() []byte { return m.body }

// Own returns the body for the receiver to keep.
func (m Message) Own() []byte {
	if m.owned {
		return m.body
	}
	return bytes.Clone(m.body)
}

// Err returns the error that an answer of peer carries, if any.
func (m Message) Err(peer string) error {
	switch {
	case m.Flags&wire.Busy != 0:
		return unreachable(fmt.Errorf("node %s: %w", peer, ErrBusy))
	case m.Flags&wire.Failed != 0:
		return &RemoteError{Peer: peer, Text: string(m.body)}
	}
	return nil
}

// HandleRaw sets the handler of all requests on connections of ClassLog. It runs on the
// goroutine that reads the connection, so it must not block. It answers by Conn.Answer or
// later by Conn.Send, and its error ends the connection.
func (t *Transport) HandleRaw(h func(*Conn, Message) error) { t.raw.Store(&h) }

func (t *Transport) receiveRaw(c *Conn, m Message) error {
	if h := t.raw.Load(); h != nil {
		return (*h)(c, m)
	}
	return c.Refuse(m.Header, wire.Failed, "unknown request")
}

// Conn returns the ClassLog connection to a peer. It waits for a dial in progress, but not for a
// retry.
func (t *Transport) Conn(peer string) (*Conn, error) {
	p, err := t.peer(peer)
	if err != nil {
		return nil, err
	}
	return p.log.get(context.Background(), nil) // an attempt to dial has a time limit
}

// AwaitConn is Conn that waits for as many attempts as it takes, until canceled is closed or the
// peer is removed or gets another address.
func (t *Transport) AwaitConn(peer string, canceled <-chan struct{}) (*Conn, error) {
	p, err := t.peer(peer)
	if err != nil {
		return nil, err
	}
	for {
		changed := t.Changed()
		if c, up, _, _ := p.log.state(); up {
			return c, nil
		}
		select {
		case <-changed:
		case <-canceled:
			return nil, unreachable(errCanceled)
		case <-p.ctx.Done():
			return nil, unreachable(context.Cause(p.ctx))
		}
	}
}

// Connected reports whether Conn has a connection to a peer now.
func (t *Transport) Connected(peer string) bool {
	p, err := t.peer(peer)
	if err != nil {
		return false
	}
	_, up, _, _ := p.log.state()
	return up
}

const (
	ticksToPing = 2 // ticks of silence; another ping follows after as many
	ticksToDie  = 6 // ticks of silence, or of a write without progress
)

// monitor watches a connection with one timer: whether bytes arrive, whether a write makes
// progress, and which requests have timed out.
//
// It counts ticks rather than time, so that a pause of this process only delays one tick and does
// not make the peer look dead.
type monitor struct {
	tick time.Duration
	now  atomic.Uint64 // ticks so far

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
	silent  int    // ticks without a byte from the peer
	stuck   int    // ticks in which a blocked write made no progress
	mute    int    // ticks in which bytes arrived, and none were sent
	in, out uint64 // traffic at the last tick
}

func (m *monitor) start(c *Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.stopped {
		m.in, m.out = c.base.traffic.in.Load(), c.base.traffic.out.Load()
		m.timer = time.AfterFunc(m.tick, func() { m.check(c) })
	}
}

func (m *monitor) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stopped = true
	if m.timer != nil {
		m.timer.Stop()
	}
}

// deadline returns the tick at which d has elapsed.
func (m *monitor) deadline(d time.Duration) uint64 {
	return m.now.Load() + uint64((d+m.tick-1)/m.tick)
}

var errTimeout = errors.New("timeout")

func (m *monitor) check(c *Conn) {
	ping, err := m.observe(c)
	if err != nil {
		c.fail(err)
		return
	}
	c.pending.expire(m.now.Add(1), errTimeout)
	if ping { // if the outbox is full, a write is stuck, which observe detects
		_ = c.Send(wire.Header{Kind: wire.Ping}, Urgent, nil, nil)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.stopped {
		m.timer.Reset(m.tick)
	}
}

// observe compares the traffic with that of the last tick. After silence, only the side that dialed
// pings: the other one hears the pings. A side that only receives pings too, because on a slow link
// the sender's pings wait behind its data.
func (m *monitor) observe(c *Conn) (ping bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	in, out := c.base.traffic.in.Load(), c.base.traffic.out.Load()
	m.silent = countUnless(in != m.in, m.silent)
	m.stuck = countUnless(out != m.out || !c.blocked.Load(), m.stuck)
	m.mute = countUnless(in == m.in || out != m.out, m.mute)
	m.in, m.out = in, out
	switch {
	case m.silent >= ticksToDie:
		return false, fmt.Errorf("nothing heard for %v", m.tick*ticksToDie)
	case m.stuck >= ticksToDie:
		return false, fmt.Errorf("peer takes nothing for %v", m.tick*ticksToDie)
	}
	return m.mute > ticksToPing || c.dialed && m.silent > 0 && m.silent%ticksToPing == 0, nil
}

func countUnless(alive bool, n int) int {
	if alive {
		return 0
	}
	return n + 1
}
