package transport

import (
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
	maxStreams  = 256     // of a peer that have not reached their service
	streamBytes = 1 << 20 // of one stream that its reader has not taken yet
)

// session carries streams on a connection of ClassBulk. The side that dialed opens them.
type session struct {
	*yamux.Session
	t      *Transport
	opened *opened
}

func (t *Transport) newSession(o *opened) *session {
	config := yamux.DefaultConfig()
	config.LogOutput = io.Discard // its errors say the same
	// Both sides ping, and each ping wakes both.
	config.KeepAliveInterval = t.options.DeadAfter * 2 / 3
	config.ConnectionWriteTimeout = t.options.DeadAfter
	config.StreamOpenTimeout = t.options.DeadAfter
	config.MaxStreamWindowSize = streamBytes
	start := yamux.Server
	if o.dialed {
		start = yamux.Client
	}
	y, err := start(o.conn, config)
	if err != nil {
		panic("transport: the configuration of streams is wrong: " + err.Error())
	}
	return &session{Session: y, t: t, opened: o}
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
				s.t.serveStream(stream, s.opened.peer.Node)
			})
		default:
			_ = stream.Close()
		}
	}
}

func (s *session) admitted() (Identity, Class) { return s.opened.peer, s.opened.class }

func (s *session) fail(error) { _ = s.Close() }

// stream is a yamux stream that keeps the contract of net.Conn and knows its peer.
//
// yamux's own Close only ends the sending direction: a Read waits on until the peer closes too, or for five minutes. net/http
// and the other users of streams close a connection to interrupt its calls, so Close here ends both directions.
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
	_ = s.Conn.SetDeadline(time.Unix(1, 0)) // first, because Close waits until the connection takes its frame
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
