package transport

import (
	"fmt"
	"net"
	"runtime"

	"ursula/core/base/socket"
)

// writeBytes is the most that one write takes: the monitor sees progress after each.
const writeBytes = 256 << 10

// socketOf returns the socket of a connection, which a sender can write to without blocking.
// It is nil for a connection that encrypts.
func socketOf(c net.Conn) *socket.Conn {
	m, _ := c.(meter)
	s, _ := m.Conn.(*socket.Conn)
	return s
}

// flush writes the outbox on the goroutine of a sender, unless another goroutine writes:
// waking the writer costs more than the write. It never blocks. What the socket does not
// take, and what arrives meanwhile, is left to the writer.
//
// With yield it first lets other goroutines run, so that those that are about to send share
// the system call.
func (c *Conn) flush(yield bool) {
	if c.socket == nil {
		c.out.signal()
		return
	}
	if !c.writing.CompareAndSwap(false, true) {
		return // that goroutine looks again when it is done
	}
	if yield {
		runtime.Gosched()
	}
	c.batch = c.out.take(c.batch)
	sent, err := c.socket.TryWrite(c.batch[:min(len(c.batch), writeBytes)])
	c.traffic.out.Add(uint64(sent))
	if err != nil { // writing stays set: nobody may write after the gap
		c.fail(fmt.Errorf("write: %w", err))
		return
	}
	if sent < len(c.batch) {
		c.rest <- c.batch[sent:] // the writer goes on, and writing stays set
		return
	}
	c.written()
}

// written lets others write, and wakes the writer for what was queued meanwhile.
func (c *Conn) written() {
	c.writing.Store(false)
	if c.out.waits() {
		c.out.signal()
	}
}

// write is the writer: it writes what senders leave to it until the connection ends.
func (c *Conn) write() {
	for {
		var err error
		select {
		case rest := <-c.rest:
			err = c.writeAll(rest)
		case <-c.out.ready:
			if !c.writing.CompareAndSwap(false, true) {
				continue // a sender writes, and looks again when it is done
			}
			runtime.Gosched()
			c.batch = c.out.take(c.batch)
			err = c.writeAll(c.batch)
		case <-c.ctx.Done():
			return
		}
		if err != nil {
			c.fail(fmt.Errorf("write: %w", err))
			return
		}
	}
}

func (c *Conn) writeAll(b []byte) error {
	c.blocked.Store(true)
	defer c.blocked.Store(false)
	for len(b) > 0 {
		n, err := c.net.Write(b[:min(len(b), writeBytes)])
		if err != nil {
			return err
		}
		b = b[n:]
	}
	c.written()
	return nil
}
