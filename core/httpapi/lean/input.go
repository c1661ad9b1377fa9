package lean

import (
	"io"
	"syscall"
	"time"

	"ursula/core/base/buffer"
	"ursula/core/base/socket"
	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/pace"
)

// input buffers the bytes that arrive on a connection. It takes a buffer (in.block) from the pool when the kernel
// reports bytes to read. It puts the buffer back once all bytes are consumed, so an idle connection holds no buffer.
type input struct {
	conn     *conns.Conn
	raw      syscall.RawConn
	blocks   *buffer.Pool
	timeout  time.Duration // idle timeout; the actual wait may be up to a quarter longer
	pacer    *pace.Pacer   // sets the deadlines for reading request bodies
	deadline time.Time     // idle deadline that is set on conn; zero if there is none

	block      []byte // nil, or blockSize bytes
	start, end int    // block[start:end] holds the unconsumed bytes
	err        error  // of the last attempt to read

	wait, try func(fd uintptr) bool // callbacks for in.raw.Read, stored to avoid an allocation per call
}

func (in *input) open(conn *conns.Conn, s *Server) (err error) {
	in.conn, in.blocks, in.timeout, in.pacer = conn, &s.blocks, s.options.IdleTimeout, s.options.Pacer
	in.wait = in.receive
	in.try = func(fd uintptr) bool { in.receive(fd); return true }
	in.raw, err = conn.SyscallConn()
	return err
}

// bytes returns the unconsumed bytes. They are valid until the next call of any method.
func (in *input) bytes() []byte {
	if in.block == nil {
		return nil
	}
	return in.block[in.start:in.end]
}

// take consumes the first n bytes.
func (in *input) take(n int) {
	in.start += n
	if in.start == in.end {
		in.release()
	}
}

func (in *input) release() {
	in.blocks.Put(in.block)
	in.block, in.start, in.end = nil, 0, 0
}

// await waits for bytes. It returns io.EOF if the client has closed its side.
func (in *input) await(now time.Time) error {
	if err := in.arm(now); err != nil {
		return err
	}
	in.err = nil
	if err := in.raw.Read(in.wait); err != nil {
		return err
	}
	return in.err
}

// more adds bytes that have already arrived on the socket to the buffer, without waiting. It reports whether it got
// any.
func (in *input) more() bool {
	before := in.end - in.start
	if before == blockSize {
		return false
	}
	in.err = nil
	err := in.raw.Read(in.try)
	return err == nil && in.err == nil && in.end-in.start > before
}

// receive makes one non-blocking read from the socket into the free space of in.block. It returns false if the socket
// has no bytes yet.
func (in *input) receive(fd uintptr) bool {
	if in.block == nil {
		in.block = in.blocks.Get(blockSize)[:blockSize]
	}
	in.compact()
	n, err := socket.Read(fd, in.block[in.end:])
	switch {
	case err == syscall.EAGAIN:
		in.take(0)
		return false
	case err != nil:
		in.err = err
	case n == 0:
		in.err = io.EOF
	}
	in.end += n
	in.take(0)
	return true
}

func (in *input) compact() {
	if in.start > 0 {
		in.end = copy(in.block, in.block[in.start:in.end])
		in.start = 0
	}
}

// arm ensures that the read deadline is at least in.timeout in the future. When it has to move the deadline, it adds a
// quarter of the timeout, so that most later calls find the deadline late enough and leave it alone.
func (in *input) arm(now time.Time) error {
	if in.deadline.Sub(now) >= in.timeout {
		return nil
	}
	in.deadline = now.Add(in.timeout + in.timeout/4)
	return in.conn.SetReadDeadline(in.deadline)
}

// setBodyDeadline sets the connection's read deadline while a request body is read. It clears in.deadline, so that the
// next wait for a request sets the idle deadline again.
func (in *input) setBodyDeadline(deadline time.Time) {
	in.deadline = time.Time{}
	_ = in.conn.SetReadDeadline(deadline)
}

// read copies buffered bytes into p and consumes them. It does not read from the connection.
func (in *input) read(p []byte) int {
	n := copy(p, in.bytes())
	if n > 0 {
		in.take(n)
	}
	return n
}
