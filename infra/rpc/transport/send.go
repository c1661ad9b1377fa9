package transport

import (
	"fmt"
	"runtime"
	"slices"

	"ursula/infra/rpc/transport/wire"
)

// Send queues and flushes a message, whose body encode appends to a buffer. With Wait it blocks
// while the outbox is full, until stop is closed or the connection ends. If it returns an error,
// the message is not sent.
func (c *Conn) Send(h wire.Header, m Mode, encode func([]byte) ([]byte, error), stop <-chan struct{}) error {
	large, err := c.encode(h, m, encode, stop)
	if err == nil && !large {
		c.flush(m&Wait != 0)
	}
	return err
}

// Answer queues an answer. Only the goroutine that reads the connection may call it; that goroutine
// flushes before it next blocks.
func (c *Conn) Answer(h wire.Header, encode func([]byte) ([]byte, error)) error {
	c.answered = true
	_, err := c.encode(h, Urgent, encode, nil)
	return err
}

func (c *Conn) encode(h wire.Header, m Mode, encode func([]byte) ([]byte, error), stop <-chan struct{}) (large bool, err error) {
	b := wire.Begin(c.out.buffers.Get(0), h)
	if encode != nil {
		if b, err = encode(b); err != nil {
			return false, err
		}
	}
	if n := len(b) - wire.HeaderSize; n > wire.MaxMessage {
		return false, fmt.Errorf("%w: %d bytes", ErrTooLarge, n)
	} else if n > wire.MaxBody {
		return true, c.out.putLarge(newLarge(h, m, [][]byte{b[wire.HeaderSize:]}), stop)
	}
	return false, c.putFrame(b, h, m, stop)
}

// SendParts is Send with a body that is made of parts, which must never change.
func (c *Conn) SendParts(h wire.Header, m Mode, parts [][]byte, stop <-chan struct{}) error {
	if n := size(parts); n > wire.MaxMessage {
		return fmt.Errorf("%w: %d bytes", ErrTooLarge, n)
	}
	_, err := c.sendParts(h, m, parts, stop)
	return err
}

// sendParts is Send with a body that is made of parts. It does not copy a large one, but
// returns it: the parts belong to the connection until they are sent or dropped.
func (c *Conn) sendParts(h wire.Header, m Mode, parts [][]byte, stop <-chan struct{}) (*large, error) {
	l, err := c.queueParts(h, m, parts, stop)
	if l == nil && err == nil {
		c.flush(m&Wait != 0)
	}
	return l, err
}

func (c *Conn) queueParts(h wire.Header, m Mode, parts [][]byte, stop <-chan struct{}) (*large, error) {
	if size(parts) > wire.MaxBody {
		l := newLarge(h, m, parts)
		return l, c.out.putLarge(l, stop)
	}
	b := wire.Begin(c.out.buffers.Get(0), h)
	for _, p := range parts {
		b = append(b, p...)
	}
	return nil, c.putFrame(b, h, m, stop)
}

// putFrame completes the frame b, queues a copy, and gives the buffer back.
func (c *Conn) putFrame(b []byte, h wire.Header, m Mode, stop <-chan struct{}) error {
	wire.Finish(b)
	err := c.out.put(b, m|c.compressedCall(h, b[wire.HeaderSize:]), h.Channel, stop)
	c.out.buffers.Put(b)
	return err
}

// Refuse answers the request h with the text of an error, or with wire.Busy. It is for the
// goroutine that reads the connection.
func (c *Conn) Refuse(h wire.Header, flags wire.Flags, text string) error {
	return c.Answer(h.Answer(flags), Text(text))
}

// Text encodes a body that is text.
func Text(text string) func([]byte) ([]byte, error) {
	return func(b []byte) ([]byte, error) { return append(b, text...), nil }
}

// writeBytes is the most that one write takes: the monitor sees progress after each.
const writeBytes = 256 << 10

// batch is what one goroutine has taken from the outbox. Its buffers are reused.
type batch struct {
	frames     []byte
	compressed bool
	unsealed   []byte // suffix of frames that is not yet compressed and encrypted
	sealed     []byte // one write, as it goes on the wire
	unsent     []byte // suffix of sealed
}

func (b *batch) done() bool { return len(b.unsealed)+len(b.unsent) == 0 }

func (c *Conn) takeBatch() {
	c.batch.frames, c.batch.compressed = c.out.take(c.batch.frames)
	c.batch.unsealed = c.batch.frames
}

// advance makes one write of the batch with send.
func (c *Conn) advance(send func(*baseConn, []byte) (int, error)) error {
	b := &c.batch
	if b.done() {
		return nil
	}
	if len(b.unsent) == 0 {
		n := min(len(b.unsealed), writeBytes)
		if err := c.encodeBatch(b.unsealed[:n], b.compressed); err != nil {
			return err
		}
		b.sealed = c.base.take(b.sealed)
		b.unsealed, b.unsent = b.unsealed[n:], b.sealed
	}
	n, err := send(c.base, b.unsent)
	b.unsent = b.unsent[n:]
	return err
}

// flush writes the outbox on the goroutine of a sender, unless another goroutine writes:
// waking the writer costs more than the write. It never blocks. What the socket does not
// take, and what arrives meanwhile, is left to the writer.
//
// With yield it first lets other goroutines run, so that those that are about to send share
// the system call.
func (c *Conn) flush(yield bool) {
	if c.base.socket == nil { // any write may block
		c.out.signal()
		return
	}
	if !c.writing.CompareAndSwap(false, true) {
		return // the writing goroutine rechecks the outbox when it is done
	}
	if yield {
		runtime.Gosched()
	}
	c.takeBatch()
	if err := c.advance((*baseConn).trySend); err != nil {
		// c.writing stays set: nobody may write after the gap.
		c.fail(fmt.Errorf("write: %w", err))
		return
	}
	if !c.batch.done() {
		c.handoff <- struct{}{} // the writer goes on, and writing stays set
		return
	}
	c.written()
}

// written lets others write, and wakes the writer for what was queued meanwhile.
func (c *Conn) written() {
	c.writing.Store(false)
	if c.out.hasQueued() {
		c.out.signal()
	}
}

// write is the writer: it writes what senders leave to it until the connection ends.
func (c *Conn) write() {
	for {
		select {
		case <-c.handoff:
		case <-c.out.ready:
			if !c.writing.CompareAndSwap(false, true) {
				continue // a sender is writing, and rechecks the outbox when it is done
			}
			runtime.Gosched()
			c.takeBatch()
		case <-c.ctx.Done():
			return
		}
		if err := c.writeBatch(); err != nil {
			c.fail(fmt.Errorf("write: %w", err))
			return
		}
	}
}

func (c *Conn) writeBatch() error {
	c.blocked.Store(true)
	defer c.blocked.Store(false)
	for !c.batch.done() {
		if err := c.advance((*baseConn).send); err != nil {
			return err
		}
	}
	c.written()
	return nil
}

// large is a message that is sent in fragments, each in a frame of its own. Frames of other
// messages go in between.
type large struct {
	header wire.Header
	mode   Mode
	parts  [][]byte // the rest of the body
	left   int      // bytes in parts
}

func newLarge(h wire.Header, m Mode, parts [][]byte) *large {
	return &large{header: h, mode: m, parts: slices.Clone(parts), left: size(parts)}
}

func size(parts [][]byte) (n int) {
	for _, p := range parts {
		n += len(p)
	}
	return n
}

// next appends a frame with the next fragment.
func (l *large) next(b []byte) []byte {
	h := l.header
	if l.left > wire.MaxBody {
		h.Flags |= wire.More
	}
	start := len(b)
	b = wire.Begin(b, h)
	for room := min(l.left, wire.MaxBody); room > 0; {
		n := min(room, len(l.parts[0]))
		b = append(b, l.parts[0][:n]...)
		l.parts[0] = l.parts[0][n:]
		if len(l.parts[0]) == 0 {
			l.parts = l.parts[1:]
		}
		room, l.left = room-n, l.left-n
	}
	wire.Finish(b[start:])
	return b
}

// putLarge queues a large message, and wakes the writer.
func (o *outbox) putLarge(l *large, stop <-chan struct{}) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	hasSpace := func() bool {
		return len(o.large) < l.mode.limit(maxLarge) && (l.mode&Ordered == 0 || !o.hasLarge(l.header.Channel))
	}
	if err := o.await(hasSpace, l.mode, stop); err != nil {
		return err
	}
	at := len(o.large)
	for l.mode&Priority != 0 && at > maxInterleaved && o.large[at-1].mode&Priority == 0 {
		at--
	}
	o.large = slices.Insert(o.large, at, l)
	o.signal()
	return nil
}

// hasLarge reports whether a large ordered message of a channel is queued.
func (o *outbox) hasLarge(channel uint32) bool {
	return slices.ContainsFunc(o.large, func(l *large) bool {
		return l.mode&Ordered != 0 && l.header.Channel == channel
	})
}

func (o *outbox) takeFragments(b []byte) []byte {
	for _, l := range o.large[:min(maxInterleaved, len(o.large))] {
		b = l.next(b)
	}
	o.large = slices.DeleteFunc(o.large, func(l *large) bool { return l.left == 0 })
	if len(o.large) > 0 {
		o.signal()
	}
	return b
}

// drop removes a large message, after which the caller may reuse its parts. It reports whether
// fragments were unsent. If so, it queues notice, which makes the peer discard the partial message
// before another one needs its slot.
func (o *outbox) drop(l *large, notice []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.Index(o.large, l)
	if i < 0 {
		return l.left > 0
	}
	o.large = slices.Delete(o.large, i, i+1)
	o.frames = append(o.frames, notice...)
	o.signal()
	return true
}
