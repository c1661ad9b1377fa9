package socket

import (
	"io"
	"net"
	"os"
	"syscall"
)

// Conn wraps a net.Conn to read and write its socket with raw system calls. One goroutine may read
// while another writes. Deadlines and Close work as they do for the wrapped connection.
type Conn struct {
	net.Conn
	raw     syscall.RawConn
	reading transfer
	writing transfer
}

// transfer is the state of a read or a write.
type transfer struct {
	call func(fd uintptr, p []byte) (int, error)
	p    []byte
	n    int
	err  error
	// wait is the RawConn callback, which is retried on EAGAIN. It is bound once, to avoid an
	// allocation per call.
	wait func(fd uintptr) bool
	once func(fd uintptr) // like wait, but never blocks
}

// New wraps c. It returns nil if c is not a socket.
func New(c net.Conn) *Conn {
	s, ok := c.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil
	}
	d := &Conn{Conn: c, raw: raw, reading: transfer{call: Read}, writing: transfer{call: Write}}
	d.reading.wait = func(fd uintptr) bool { return d.reading.attempt(fd) != syscall.EAGAIN }
	d.writing.wait = func(fd uintptr) bool { return d.writing.attempt(fd) != syscall.EAGAIN }
	d.writing.once = func(fd uintptr) { _ = d.writing.attempt(fd) }
	return d
}

func (t *transfer) attempt(fd uintptr) error {
	t.n, t.err = t.call(fd, t.p)
	return t.err
}

// run transfers p through do, which is the RawConn's Read or Write.
func (t *transfer) run(do func(func(uintptr) bool) error, attempt func(uintptr) bool, p []byte) (int, error) {
	t.p, t.n, t.err = p, 0, nil
	err := do(attempt)
	t.p = nil
	if err == nil {
		err = t.err
	}
	return t.n, err
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.reading.run(c.raw.Read, c.reading.wait, p)
	if n == 0 && err == nil && len(p) > 0 {
		err = io.EOF
	}
	return n, wrapErrno("read", err)
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var some int
		some, err = c.writing.run(c.raw.Write, c.writing.wait, p[n:])
		n += some
	}
	return n, wrapErrno("write", err)
}

// TryWrite writes as much of p as it can without blocking. It must not run concurrently with
// another write.
func (c *Conn) TryWrite(p []byte) (n int, err error) {
	w := &c.writing
	w.p = p
	closed := c.raw.Control(w.once)
	w.p = nil
	return tryWriteResult(w.n, w.err, closed)
}

// TryWrite writes as much of p as it can without blocking. It ignores write deadlines.
func TryWrite(to syscall.RawConn, p []byte) (n int, err error) {
	closed := to.Control(func(fd uintptr) { n, err = Write(fd, p) })
	return tryWriteResult(n, err, closed)
}

// tryWriteResult returns the outcome of a write that must not wait. closed is the error of
// RawConn.Control.
func tryWriteResult(n int, err, closed error) (int, error) {
	switch {
	case closed != nil:
		return 0, closed
	case err == syscall.EAGAIN:
		return 0, nil
	}
	return n, wrapErrno("write", err)
}

// wrapErrno adds the system call's name to an errno, as package net does.
func wrapErrno(call string, err error) error {
	if _, ok := err.(syscall.Errno); ok {
		return os.NewSyscallError(call, err)
	}
	return err
}
