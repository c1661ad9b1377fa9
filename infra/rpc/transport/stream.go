package transport

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
)

const (
	maxStreams  = 256     // limit on a peer's streams that have not reached their service
	streamBytes = 1 << 20 // limit on the unread bytes of one stream
)

// session carries streams on a connection of ClassBulk. The side that dialed opens them.
type session struct {
	*yamux.Session
	t      *Transport
	opened *opened
}

func (t *Transport) newSession(o *opened) *session {
	config := yamux.DefaultConfig()
	config.LogOutput = io.Discard // the returned errors have the same information
	// Both sides ping, and each ping wakes both.
	config.KeepAliveInterval = t.options.DeadAfter * 2 / 3
	config.ConnectionWriteTimeout = t.options.DeadAfter
	config.StreamOpenTimeout = t.options.DeadAfter
	config.MaxStreamWindowSize = streamBytes
	start := yamux.Server
	if o.dialed {
		start = yamux.Client
	}
	y, err := start(&coalescingConn{opened: o}, config)
	if err != nil {
		panic("transport: the configuration of streams is wrong: " + err.Error())
	}
	return &session{Session: y, t: t, opened: o}
}

// coalescingConn merges the separate writes of a yamux frame's header and body, which would take
// two packets. yamux writes from one goroutine.
type coalescingConn struct {
	opened *opened
	frame  []byte // a header that waits for its body, or empty
}

// The header of yamux has a version, a type, flags, a stream and a length. Only the type data has a
// body.
const (
	yamuxHeader  = 12
	yamuxData    = 0
	maxCoalesced = 16 << 10 // a larger frame is not worth a copy
)

// Read implements io.Reader.
func (j *coalescingConn) Read(b []byte) (int, error) { return j.opened.conn.Read(b) }

// Close implements io.Closer.
func (j *coalescingConn) Close() error { return j.opened.base.Close() }

// LocalAddr is that of the streams.
func (j *coalescingConn) LocalAddr() net.Addr { return j.opened.base.LocalAddr() }

// RemoteAddr is needed for yamux to use LocalAddr.
func (j *coalescingConn) RemoteAddr() net.Addr { return j.opened.base.RemoteAddr() }

// Write implements io.Writer.
func (j *coalescingConn) Write(b []byte) (int, error) {
	conn, header := j.opened.conn, j.frame
	if len(header) == 0 {
		if len(b) == yamuxHeader && b[1] == yamuxData && binary.BigEndian.Uint32(b[8:]) > 0 {
			j.frame = append(j.frame, b...)
			return len(b), nil
		}
		return conn.Write(b)
	}
	if len(header)+len(b) > maxCoalesced {
		j.frame = header[:0]
		if _, err := conn.Write(header); err != nil {
			return 0, err
		}
		return conn.Write(b)
	}
	frame := append(header, b...)
	j.frame = frame[:0]
	n, err := conn.Write(frame)
	return max(n-len(header), 0), err
}

var errStreamsEnded = errors.New("connection for streams ended")

// run implements carrier. It serves the streams that the peer opens.
func (s *session) run() error {
	defer s.fail(nil)
	if s.opened.dialed {
		<-s.CloseChan()
		return errStreamsEnded
	}
	slots := make(chan struct{}, maxStreams)
	for {
		stream, err := s.AcceptStream()
		if err != nil {
			return err
		}
		select {
		case slots <- struct{}{}:
			s.t.done.Go(func() {
				defer func() { <-slots }()
				s.serveStream(stream)
			})
		default:
			_ = stream.Close()
		}
	}
}

func (s *session) admitted() (PeerIdentity, Class) { return s.opened.peer, s.opened.class }

func (s *session) fail(error) { _ = s.Close() }

// stream is a yamux stream that keeps the contract of net.Conn and knows its peer.
//
// yamux's own Close only ends the sending direction: a Read waits on until the peer closes too, or
// for five minutes. net/http and the other users of streams close a connection to interrupt its
// calls, so Close here ends both directions.
type stream struct {
	net.Conn
	peer Addr

	mu     sync.Mutex // keeps a new deadline from replacing that of Close
	closed atomic.Bool
}

func newStream(raw net.Conn, peer string) *stream { return &stream{Conn: raw, peer: Addr(peer)} }

// RemoteAddr implements net.Conn: an Addr.
func (s *stream) RemoteAddr() net.Addr { return s.peer }

// Read implements net.Conn.
func (s *stream) Read(b []byte) (int, error) {
	if s.closed.Load() {
		return 0, net.ErrClosed
	}
	n, err := s.Conn.Read(b)
	return n, s.translate(err)
}

// Write implements net.Conn.
func (s *stream) Write(b []byte) (int, error) {
	if s.closed.Load() {
		return 0, net.ErrClosed
	}
	n, err := s.Conn.Write(b)
	return n, s.translate(err)
}

// translate returns the error that net.Conn specifies in place of yamux's.
func (s *stream) translate(err error) error {
	switch {
	case err == nil:
		return nil
	case s.closed.Load():
		return net.ErrClosed
	case errors.Is(err, yamux.ErrTimeout):
		return os.ErrDeadlineExceeded
	}
	return err
}

// Close implements net.Conn. The peer still gets what was written before.
func (s *stream) Close() error {
	s.mu.Lock()
	s.closed.Store(true)
	// Set the deadline first, because Close waits until the connection takes its frame.
	_ = s.Conn.SetDeadline(time.Unix(1, 0))
	s.mu.Unlock()
	return s.Conn.Close()
}

// SetDeadline implements net.Conn.
func (s *stream) SetDeadline(t time.Time) error { return s.setDeadline(s.Conn.SetDeadline, t) }

// SetReadDeadline implements net.Conn.
func (s *stream) SetReadDeadline(t time.Time) error { return s.setDeadline(s.Conn.SetReadDeadline, t) }

// SetWriteDeadline implements net.Conn.
func (s *stream) SetWriteDeadline(t time.Time) error {
	return s.setDeadline(s.Conn.SetWriteDeadline, t)
}

func (s *stream) setDeadline(set func(time.Time) error, t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Load() {
		return net.ErrClosed
	}
	return set(t)
}
