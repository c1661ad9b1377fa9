package transport

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"ursula/core/base/socket"
)

// traffic counts the bytes between two nodes in one class, over all its connections.
type traffic struct{ in, out atomic.Uint64 }

// baseConn is the lowest layer of a connection, below TLS. It counts traffic and, after
// startBuffering, buffers writes: crypto/tls cannot resume a short write, and would make a system
// call for each record.
type baseConn struct {
	net.Conn
	socket    *socket.Conn // Conn as a socket, or nil if it is not one
	traffic   *traffic
	buffering bool
	closed    func() // called by each Close; may be nil, and is set during the handshake

	mu     sync.Mutex // TLS also writes from Read: alerts, and answers to key updates
	buffer []byte
}

// maxBuffered bounds the buffer. Only a peer that keeps requesting key updates without reading can
// reach it.
const maxBuffered = 2 * writeBytes

var errBufferFull = errors.New("too many records of TLS wait to be written")

func newBaseConn(raw net.Conn) *baseConn {
	l := &baseConn{Conn: raw, socket: socket.New(raw), traffic: new(traffic)}
	if l.socket != nil {
		l.Conn = l.socket // its system calls bypass the Go scheduler
	}
	return l
}

// Close implements net.Conn.
func (l *baseConn) Close() error {
	if l.closed != nil {
		l.closed()
	}
	return l.Conn.Close()
}

// startBuffering makes Write append to the buffer that take drains. Call it before the connection
// is shared.
func (l *baseConn) startBuffering() { l.buffering = true }

// Read implements net.Conn.
func (l *baseConn) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	l.traffic.in.Add(uint64(max(n, 0)))
	return n, err
}

// Write implements net.Conn. After startBuffering it never blocks.
func (l *baseConn) Write(b []byte) (int, error) {
	if !l.buffering {
		return l.send(b)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.buffer)+len(b) > maxBuffered {
		return 0, errBufferFull
	}
	l.buffer = append(l.buffer, b...)
	return len(b), nil
}

// take returns the buffered bytes. used is the result of the last call, whose memory is reused.
func (l *baseConn) take(used []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.buffer
	l.buffer = used[:0]
	return taken
}

// send writes all of b to the network.
func (l *baseConn) send(b []byte) (int, error) {
	n, err := l.Conn.Write(b)
	l.traffic.out.Add(uint64(n))
	return n, err
}

// trySend writes as much of b as it can without blocking.
func (l *baseConn) trySend(b []byte) (int, error) {
	n, err := l.socket.TryWrite(b)
	l.traffic.out.Add(uint64(n))
	return n, err
}
