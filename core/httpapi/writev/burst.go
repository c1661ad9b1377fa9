package writev

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"ursula/core/base/socket"
	"ursula/core/httpapi/pace"
	"ursula/core/httpapi/zerocopy"
	"ursula/core/stream/ring"
)

const (
	// BurstWindow is how many unsent bytes the kernel queues during a Burst.
	BurstWindow = 2 << 20
	// MaxBursts is how many bursts one Bursts allows at a time.
	MaxBursts = 16

	// burstWait is how long a write may block before the client counts as too slow for a burst.
	burstWait = time.Second
)

// Bursts limits the number of bursts, and with it their kernel memory and file descriptors. The
// zero value is ready.
type Bursts struct{ active atomic.Int32 }

// Burst sends a part of a large response to a fast client. It raises the send window (the kernel's
// limit on unsent bytes), and uses zero-copy writes where package zerocopy allows. The two save CPU
// only in combination.
//
// A burst counts against MaxBursts until the socket's queue is back within its usual limit, or
// Close abandons it.
type Burst struct {
	bursts *Bursts
	conn   *Conn
	check  func(sent int) error
	queue  socket.SendQueue
	usual  int            // the queue's limit outside the burst
	pipe   *zerocopy.Pipe // nil once the burst has ended
	run    []zerocopy.Shared
}

// Begin starts a burst on c, which may be nil. It returns nil if the limit is reached, or if the
// connection or the system does not support bursts. The caller closes the Burst. check is passed to
// pace.Drain when the burst ends.
func (s *Bursts) Begin(c *Conn, check func(sent int) error) *Burst {
	if c == nil || c.direct == nil {
		return nil
	}
	b := &Burst{bursts: s, conn: c, check: check, queue: socket.SendQueue{Socket: c.direct}}
	if s.active.Add(1) > MaxBursts || b.open() != nil {
		s.active.Add(-1)
		return nil
	}
	return b
}

func (b *Burst) open() (err error) {
	if b.pipe, err = zerocopy.NewPipe(); err != nil {
		return err
	}
	if b.usual, err = b.queue.SetLimit(BurstWindow); err != nil {
		b.pipe.Close()
	}
	return err
}

// Send is like Conn.Send, but may pass the bytes that are stored in blocks by reference. If the
// client is slow or the system refuses that, Send ends the burst and continues with ordinary
// writes.
func (b *Burst) Send(w io.Writer, pieces [][]byte, blocks []*ring.Block) error {
	if b.pipe == nil {
		return b.conn.Send(w, pieces)
	}
	deadline := time.Now().Add(burstWait)
	if err := b.conn.SetWriteDeadline(deadline); err != nil {
		return err
	}
	parts, err := b.conn.collect(w, pieces)
	if err != nil {
		return err
	}
	sent, err := b.write(parts, blocks)
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(deadline) {
		// The write has completed or was aborted.
		return err
	}
	if err := b.End(); err != nil {
		return err
	}
	_, err = pace.Send(b.conn.Conn, skip(parts, sent)) // fails again if the connection is broken
	return err
}

// write sends the parts in order. It batches adjacent parts that are sent the same way: by
// reference or by copy.
func (b *Burst) write(parts net.Buffers, blocks []*ring.Block) (sent int, err error) {
	var copied net.Buffers
	flush := func() {
		if len(copied) > 0 {
			n, failed := copied.WriteTo(b.conn.Conn)
			sent, err = sent+int(n), failed
			return
		}
		n, failed := b.pipe.Send(b.conn.direct, b.run)
		sent, err = sent+n, failed
		clear(b.run)
		b.run = b.run[:0]
	}
	for _, part := range parts {
		shared, ok := zerocopy.Share(part, blocks)
		if ok && len(copied) > 0 || !ok && len(b.run) > 0 {
			flush()
			if err != nil {
				return sent, err
			}
		}
		if ok {
			b.run = append(b.run, shared)
		} else if len(part) > 0 {
			copied = append(copied, part)
		}
	}
	flush()
	return sent, err
}

func skip(parts net.Buffers, n int) net.Buffers {
	for len(parts) > 0 && n >= len(parts[0]) {
		n, parts = n-len(parts[0]), parts[1:]
	}
	if n > 0 {
		parts[0] = parts[0][n:]
	}
	return parts
}

// End restores the usual send window, and waits until the socket's queue fits into it.
func (b *Burst) End() error {
	if b.pipe == nil {
		return nil
	}
	if _, err := b.queue.SetLimit(b.usual); err != nil {
		return err
	}
	if err := pace.Drain(b.conn.Conn, b.queue, b.check); err != nil {
		return err
	}
	b.release()
	return nil
}

// Close abandons a burst that has not ended. The caller must then close the connection, which
// resets it: after a normal close, the kernel would keep the queue for as long as the client likes.
// b may be nil.
func (b *Burst) Close() {
	if b != nil && b.pipe != nil {
		b.conn.markPartial()
		b.release()
	}
}

func (b *Burst) release() {
	b.pipe.Close()
	b.pipe = nil
	b.bursts.active.Add(-1)
}
