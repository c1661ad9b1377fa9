package transport

import (
	"errors"
	"io"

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
