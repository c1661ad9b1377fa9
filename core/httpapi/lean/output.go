package lean

import (
	"cmp"
	"net"
	"syscall"

	"ursula/core/base/buffer"
	"ursula/core/base/socket"
	"ursula/core/httpapi/writev"
)

// output buffers a connection's unsent responses. It holds at most one pipeline's, because the next
// request is not read until they are sent.
type output struct {
	conn   *writev.Conn
	queued []byte // nil, or from the server's pool

	write func(fd uintptr) // bound once, to save allocations; it sets sent and err
	sent  int
	err   error
}

func (o *output) open(conn net.Conn) {
	o.conn = writev.New(conn)
	o.write = func(fd uintptr) { o.sent, o.err = socket.Write(fd, o.queued) }
}

func (o *output) isEmpty() bool { return len(o.queued) == 0 }

func (o *output) queue(blocks *buffer.Pool, p []byte) {
	if o.queued == nil {
		o.queued = blocks.Get(blockSize)
	}
	o.queued = append(o.queued, p...)
}

// tryFlush writes as much as it can without blocking. After an error it discards the rest.
func (o *output) tryFlush(blocks *buffer.Pool) error {
	raw := o.conn.Direct()
	if raw == nil || o.isEmpty() {
		return nil
	}
	closed := raw.Control(o.write)
	err := cmp.Or(closed, o.err)
	if err == syscall.EAGAIN || err == nil && o.sent < len(o.queued) {
		o.queued = o.queued[:copy(o.queued, o.queued[o.sent:])]
		return nil
	}
	o.release(blocks)
	return err
}

// flush sends everything. It blocks, and fails if the client reads too slowly (see package pace).
func (o *output) flush(blocks *buffer.Pool) error {
	defer o.release(blocks)
	_, err := o.conn.Write(o.queued)
	return err
}

func (o *output) release(blocks *buffer.Pool) {
	blocks.Put(o.queued)
	o.queued = nil
}
