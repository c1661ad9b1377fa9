package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/wire"
)

const (
	streamQueue    = 64 // streams that wait to be accepted, for each service
	maxServiceName = 255
)

// First byte of the answer to the name of a service.
const (
	streamAccepted = 0
	streamUnknown  = 1
	streamBusy     = 2
)

var errNoService = errors.New("no such service")

// Addr is the address of a stream's end: a node.
type Addr string

// Network implements net.Addr.
func (Addr) Network() string { return "node" }

// String implements net.Addr.
func (a Addr) String() string { return string(a) }

// Open opens a stream to a service of a peer. It returns when the peer has queued the stream
// for the service. Its error wraps ErrRefused if there is no such service, and ErrBusy if the
// service's queue is full.
func (t *Transport) Open(ctx context.Context, peer string, service rpc.Service) (net.Conn, error) {
	if len(service) > maxServiceName {
		return nil, fmt.Errorf("transport: the name of service %q is too long", service)
	}
	p, err := t.peer(peer)
	if err != nil {
		return nil, err
	}
	session, err := p.bulk.get(ctx, nil)
	if err != nil {
		return nil, err
	}
	raw, err := session.OpenStream()
	if err != nil {
		return nil, unreachable(err)
	}
	offer := session.offerFor(service, wire.Highest)
	chosen, err := session.request(ctx, raw, service, offer.version)
	if err != nil {
		offer.release()
		_ = raw.Close()
		return nil, unreachable(err)
	}
	return session.wrap(raw, offer.settle(chosen)), nil
}

// Dialer returns a function that opens streams to a service.
func (t *Transport) Dialer(service rpc.Service) func(ctx context.Context, peer string) (net.Conn, error) {
	return func(ctx context.Context, peer string) (net.Conn, error) { return t.Open(ctx, peer, service) }
}

// request asks for a service, and returns the version of the stream.
func (s *session) request(ctx context.Context, raw net.Conn, service rpc.Service, offered byte) (byte, error) {
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	chosen, err := s.ask(raw, service, offered)
	if !stop() {
		return 0, context.Cause(ctx)
	}
	return chosen, err
}

func (s *session) ask(raw net.Conn, service rpc.Service, offered byte) (chosen byte, err error) {
	if _, err := raw.Write(s.appendVersion(append([]byte{byte(len(service))}, service...), offered)); err != nil {
		return 0, err
	}
	var answer [1]byte
	if _, err := io.ReadFull(raw, answer[:]); err != nil {
		return 0, err
	}
	switch answer[0] {
	case streamAccepted:
		chosen, err = s.readVersion(raw, offered)
		if err == nil && chosen > offered {
			return 0, refused(fmt.Sprintf("node %s chose version %d for a stream", s.opened.peer.Node, chosen))
		}
		return chosen, err
	case streamBusy:
		return 0, ErrBusy
	}
	return 0, fmt.Errorf("%w: %w", ErrRefused, errNoService)
}

// appendVersion adds a stream's version to the request for a service or to its answer, if the
// session's streams choose one.
func (s *session) appendVersion(b []byte, version byte) []byte {
	if !s.streamsChoose() {
		return b
	}
	return append(b, version)
}

// readVersion reads what appendVersion has added, or else returns implied.
func (s *session) readVersion(raw net.Conn, implied byte) (byte, error) {
	if !s.streamsChoose() {
		return implied, nil
	}
	var version [1]byte
	_, err := io.ReadFull(raw, version[:])
	return version[0], err
}

// serveStream hands a stream that a peer opened to the service it names.
func (s *session) serveStream(raw net.Conn) {
	t, from := s.t, s.opened.peer.Node
	_ = raw.SetDeadline(time.Now().Add(t.options.DeadAfter))
	var name [1 + maxServiceName]byte
	if _, err := io.ReadFull(raw, name[:1]); err != nil {
		_ = raw.Close()
		return
	}
	service := name[1 : 1+int(name[0])]
	if _, err := io.ReadFull(raw, service); err != nil {
		_ = raw.Close()
		return
	}
	offered, err := s.readVersion(raw, s.opened.version)
	if err != nil {
		_ = raw.Close()
		return
	}
	if IsEdge(from) && !slices.Contains(t.options.Edges.Services, rpc.Service(service)) {
		service = nil // no service has this name
	}
	chosen := s.offerFor(rpc.Service(service), offered)
	t.services.deliver(rpc.Service(service), raw, s.wrap(raw, chosen), s.appendVersion(nil, chosen.version))
}

// services are the listeners for streams, by name.
type services struct {
	mu        sync.Mutex
	closed    bool
	listeners map[rpc.Service]*listener
}

// Service returns a listener for the streams that peers open to a name. Their RemoteAddr is an
// Addr. If the name already has a listener, the new one is returned closed.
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

// deliver replies on raw, with version after the answer, and queues conn, which wraps raw.
func (s *services) deliver(name rpc.Service, raw, conn net.Conn, version []byte) {
	answer := byte(streamUnknown)
	s.mu.Lock()
	l := s.listeners[name]
	s.mu.Unlock()
	if l != nil {
		answer = streamBusy
		if len(l.queue) < cap(l.queue) {
			answer = streamAccepted
		}
	}
	_, err := raw.Write(append([]byte{answer}, version...))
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

// listener implements net.Listener.
type listener struct {
	services *services
	name     rpc.Service
	addr     Addr
	queue    chan net.Conn
	done     chan struct{} // closed when closed is set

	mu     sync.Mutex
	closed bool
}

func (l *listener) put(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	select {
	case l.queue <- conn:
		return true
	default:
		return false
	}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.queue:
		return conn, nil
	case <-l.done:
		return nil, fmt.Errorf("accept streams of service %q: %w", l.name, net.ErrClosed)
	}
}

// Addr implements net.Listener: an Addr, this node's.
func (l *listener) Addr() net.Addr { return l.addr }

// Close implements net.Listener. It closes the streams that were not accepted.
func (l *listener) Close() error {
	l.services.forget(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	close(l.done)
	for len(l.queue) > 0 {
		select {
		case conn := <-l.queue:
			_ = conn.Close()
		default:
		}
	}
	return nil
}
