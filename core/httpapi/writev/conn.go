// Package writev lets an HTTP handler send many byte slices with one system call. net/http makes a
// system call for each slice, and each call wakes the client: for a page in slices of 64 KiB, that
// costs 50% more CPU time in the kernel.
//
// Listener returns connections that can buffer writes. A handler gets its request's connection from
// Of(r) and calls Conn.Send. net/http frames the data as usual; the connection buffers net/http's
// writes, without copying the handler's slices, and sends everything with one writev. The function
// Of returns nil for HTTP/2, where several requests write at a time, and for TLS; a nil Conn does
// not buffer.
//
// A Burst sends a large response with a larger socket send queue, and without copying.
//
// A write fails if the client does not read for too long (package pace).
package writev

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"

	"ursula/core/base/socket"
	"ursula/core/httpapi/pace"
)

// Listener wraps a listener so that its connections are a *Conn.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return New(conn), nil
}

// Conn is a connection that can buffer writes. One goroutine at a time may write.
type Conn struct {
	net.Conn
	direct    syscall.RawConn // used for unbuffered writes; nil without a socket
	buffering bool
	// piece is the slice that Send is passing to net/http; it does not change until Send returns.
	piece    []byte
	buffered net.Buffers
	// partial means that the client may have received only part of a unit, such as an SSE event
	// (see WriteWhole).
	partial bool
}

// New returns a Conn that writes to c.
func New(c net.Conn) *Conn {
	w := &Conn{Conn: c}
	if s, ok := c.(syscall.Conn); ok {
		w.direct, _ = s.SyscallConn() // fails only if c is closed
	}
	return w
}

// Over returns c itself if it is a *Conn, and New(c) otherwise.
func Over(c net.Conn) *Conn {
	if known, ok := c.(*Conn); ok {
		return known
	}
	return New(c)
}

// NetConn returns the wrapped connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Direct returns the raw socket, so that the caller can write to it with socket.TryWrite and bypass
// c. The caller may do so only while no other write on c is in progress. Direct returns nil if c
// does not write straight to a socket, as with TLS.
func (c *Conn) Direct() syscall.RawConn { return c.direct }

// Socket returns the raw socket below all wrappers, including TLS. The caller may watch it for a
// disconnect, but must not read or write it. If the connection is not based on a socket, the error
// is errors.ErrUnsupported.
func (c *Conn) Socket() (syscall.RawConn, error) {
	if socket, ok := innermost(c.Conn).(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// CloseWrite closes the writing side, if the wrapped connection supports it.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

type key struct{}

// Context returns a copy of ctx that holds the connection, so that the function Of can later find
// it from a request. Call it from http.Server.ConnContext.
func Context(ctx context.Context, conn net.Conn) context.Context {
	if c, ok := conn.(*Conn); ok {
		return context.WithValue(ctx, key{}, c)
	}
	return ctx
}

// Of returns the Conn on which a request arrived. It returns nil if the request's writes cannot be
// buffered, as with HTTP/2 or TLS.
func Of(r *http.Request) *Conn {
	if r.ProtoMajor != 1 {
		return nil
	}
	c, _ := r.Context().Value(key{}).(*Conn)
	return c
}

// Send writes the given byte slices to w, which must be the ResponseWriter of a request on c. It
// collects the resulting writes of net/http, and passes them to the kernel together. If c is nil,
// Send just writes the slices to w. The caller may modify the slices after Send returns.
func (c *Conn) Send(w io.Writer, pieces [][]byte) error {
	if c == nil {
		return send(w, pieces, func([]byte) {})
	}
	buffered, err := c.collect(w, pieces)
	if _, flushed := pace.Send(c.Conn, buffered); err == nil {
		err = flushed
	}
	return err
}

// collect writes pieces to w, and returns the writes to c that result, without sending them.
func (c *Conn) collect(w io.Writer, pieces [][]byte) (net.Buffers, error) {
	c.buffering = true
	err := send(w, pieces, func(piece []byte) { c.piece = piece })
	buffered := c.buffered
	c.buffering, c.piece, c.buffered = false, nil, nil
	return buffered, err
}

func send(w io.Writer, pieces [][]byte, announce func([]byte)) error {
	for _, piece := range pieces {
		announce(piece)
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

// Write implements net.Conn. Normally it writes p at once.
//
// While Conn.Send is running, Write only queues p, and Send writes the whole queue before it
// returns. The caller of Write is then net/http, and p is one of two things:
//   - A slice that the handler passed to Send, or a suffix of it. It stays valid until Send
//     returns, so Write need not copy it.
//   - One of net/http's own buffers. net/http will reuse the buffer, so Write copies it.
func (c *Conn) Write(p []byte) (int, error) {
	switch {
	case !c.buffering:
		return c.writeNow(p)
	case isSuffix(p, c.piece):
		c.buffered = append(c.buffered, p)
	default:
		c.buffered = append(c.buffered, append([]byte(nil), p...))
	}
	return len(p), nil
}

func (c *Conn) writeNow(p []byte) (n int, err error) {
	if n, err = c.tryWrite(p); err != nil || n == len(p) {
		return n, err
	}
	rest, err := pace.Send(c.Conn, net.Buffers{p[n:]})
	return n + int(rest), err
}

// tryWrite makes one non-blocking write, and returns the number of bytes written, which is usually
// len(p). It writes nothing if c has no direct access to a socket.
func (c *Conn) tryWrite(p []byte) (int, error) {
	if c.direct == nil {
		return 0, nil
	}
	return socket.TryWrite(c.direct, p)
}

// isSuffix reports whether p is the last len(p) bytes of piece itself, at the same addresses, and
// not a copy of them.
func isSuffix(p, piece []byte) bool {
	return len(p) > 0 && len(p) <= len(piece) && &p[len(p)-1] == &piece[len(piece)-1]
}
