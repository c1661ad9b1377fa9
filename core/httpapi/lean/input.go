package lean

import (
	"bytes"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"ursula/core/base/socket"
)

// A large block fits the largest fast-path request, or many pipelined ones, so that one read is
// enough. Most are released in the same loop iteration. Once a loop's connections hold
// maxLargeBlocks, the others read into small blocks.
const (
	largeBlockSize = 128 << 10
	maxLargeBlocks = 64
)

// input buffers the bytes that arrive on a connection. It takes a buffer (in.block) from the pool
// when the kernel reports bytes to read. It puts the buffer back once all bytes are consumed, so an
// idle connection holds no buffer.
type input struct {
	conn trackedConn
	raw  syscall.RawConn // nil without a socket
	loop *loop

	block      []byte
	start, end int   // block[start:end] holds the unconsumed bytes
	err        error // why no more bytes will arrive; io.EOF if the client has closed its side
	lineEnds   int   // how many more CRs and LFs skipLineEnds may skip

	try     func(fd uintptr) // bound once, to save an allocation for each read
	drained bool             // the last read did not fill the block
}

func (in *input) open(conn trackedConn, raw syscall.RawConn, l *loop) {
	in.conn, in.raw, in.loop = conn, raw, l
	in.try = func(fd uintptr) { in.receive(fd) }
}

// preload initializes the buffer with bytes that net/http has already read. len(data) must be less
// than largeBlockSize.
func (in *input) preload(data []byte) { in.block, in.end = data, len(data) }

// bytes returns the unconsumed bytes. They are valid until the next call of any method.
func (in *input) bytes() []byte { return in.block[in.start:in.end] }

// take consumes the first n bytes.
func (in *input) take(n int) {
	in.start += n
	if in.start == in.end {
		in.release()
	}
}

// takeRequest consumes the first n bytes of a request.
func (in *input) takeRequest(n int, post bool) {
	in.lineEnds = 0
	if post {
		in.lineEnds = 4
	}
	in.take(n)
}

// skipLineEnds skips the line ends that old clients send after the body of a POST, as net/http
// does.
func (in *input) skipLineEnds() {
	if data := in.bytes(); len(data) > 0 && data[0] <= '\r' {
		n := min(in.lineEnds, len(data)-len(bytes.TrimLeft(data, "\r\n")))
		in.lineEnds -= n
		in.take(n)
	}
}

func (in *input) release() {
	if len(in.block) == largeBlockSize {
		in.loop.largeBlocks.Add(-1)
	}
	in.loop.server.blocks.Put(in.block)
	in.block, in.start, in.end = nil, 0, 0
}

// canGrow reports whether more bytes may arrive and would fit.
func (in *input) canGrow() bool {
	return in.err == nil && (in.block == nil || in.end-in.start < len(in.block))
}

// grow returns the free space in the block. If the input has no block, it gets one from the pool.
func (in *input) grow() []byte {
	if in.block == nil {
		size := blockSize
		// Without a socket, the block is held while idle.
		if in.raw != nil && in.loop.largeBlocks.Load() < maxLargeBlocks && in.loop.server.listener.MayReadAhead() {
			in.loop.largeBlocks.Add(1)
			size = largeBlockSize
		}
		in.block = in.loop.server.blocks.Get(size)[:size]
	}
	if in.start > 0 {
		in.end = copy(in.block, in.bytes())
		in.start = 0
	}
	return in.block[in.end:]
}

// tryRead makes one read that does not block. It reports whether that has drained the socket.
func (in *input) tryRead() (drained bool) {
	if err := in.raw.Control(in.try); err != nil {
		in.err = err
	}
	return in.drained
}

// receive reads from the socket. It returns false if the socket has no input yet.
func (in *input) receive(fd uintptr) bool {
	free := in.grow()
	n, err := socket.Read(fd, free)
	switch {
	case err == syscall.EAGAIN:
	case err != nil:
		in.err = err
	case n == 0:
		in.err = io.EOF
	}
	in.end, in.drained = in.end+n, n < len(free)
	in.take(0)
	return err != syscall.EAGAIN
}

// await blocks until it has read some input, or until the deadline.
func (in *input) await(deadline time.Time) {
	err := in.conn.SetReadDeadline(deadline)
	switch {
	case err != nil:
	case in.raw != nil:
		err = in.raw.Read(in.receive)
	default:
		var n int
		n, err = in.conn.Read(in.grow())
		in.end += n
		in.take(0)
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		in.err = err
	}
}

// read copies buffered bytes into p and consumes them. It does not read from the connection.
func (in *input) read(p []byte) int {
	n := copy(p, in.bytes())
	if n > 0 {
		in.take(n)
	}
	return n
}
