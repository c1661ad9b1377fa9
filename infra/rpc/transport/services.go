package transport

import (
	"net"
	"sync"
	"time"

	"ursula/core/base/rpc"
)

// services are the listeners for streams, by name.
type services struct {
	mu        sync.Mutex
	closed    bool
	listeners map[rpc.Service]*listener
}

// Service returns a listener for the streams that peers open to a name. Their RemoteAddr is
// an Addr. While a name has a listener, others for it are closed.
func (t *Transport) Service(name rpc.Service) net.Listener {
	s := &t.services
	s.mu.Lock()
	defer s.mu.Unlock()
	l := &listener{services: s, name: name, queue: make(chan net.Conn, streamQueue), done: make(chan struct{})}
	l.addr = Addr(t.options.Identity().Node)
	if s.closed || s.listeners[name] != nil {
		l.closed = true
		close(l.done)
		return l
	}
	if s.listeners == nil {
		s.listeners = map[rpc.Service]*listener{}
	}
	s.listeners[name] = l
	return l
}

func (s *services) deliver(name rpc.Service, conn net.Conn) {
	answer := byte(streamUnknown)
	s.mu.Lock()
	l := s.listeners[name]
	s.mu.Unlock()
	if l != nil {
		if answer = streamBusy; len(l.queue) < cap(l.queue) {
			answer = streamAccepted
		}
	}
	_, err := conn.Write([]byte{answer})
	_ = conn.SetDeadline(time.Time{})
	if err != nil || answer != streamAccepted || !l.put(conn) {
		_ = conn.Close()
	}
}

func (s *services) close() {
	s.mu.Lock()
	s.closed = true
	all := s.listeners
	s.listeners = nil
	s.mu.Unlock()
	for _, l := range all {
		_ = l.Close()
	}
}

func (s *services) forget(l *listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listeners[l.name] == l {
		delete(s.listeners, l.name)
	}
}
