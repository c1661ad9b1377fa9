package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"ursula/core/base/rpc"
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
	if err := request(ctx, raw, service); err != nil {
		_ = raw.Close()
		return nil, unreachable(err)
	}
	return newStream(raw, peer), nil
}

// Dialer returns a function that opens streams to a service.
func (t *Transport) Dialer(service rpc.Service) func(ctx context.Context, peer string) (net.Conn, error) {
	return func(ctx context.Context, peer string) (net.Conn, error) { return t.Open(ctx, peer, service) }
}

func request(ctx context.Context, raw net.Conn, service rpc.Service) error {
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	err := ask(raw, service)
	if !stop() {
		return context.Cause(ctx)
	}
	return err
}

func ask(raw net.Conn, service rpc.Service) error {
	if _, err := raw.Write(append([]byte{byte(len(service))}, service...)); err != nil {
		return err
	}
	var answer [1]byte
	if _, err := io.ReadFull(raw, answer[:]); err != nil {
		return err
	}
	switch answer[0] {
	case streamAccepted:
		return nil
	case streamBusy:
		return ErrBusy
	}
	return fmt.Errorf("%w: %w", ErrRefused, errNoService)
}

// serveStream hands a stream that a peer opened to the service it names.
func (t *Transport) serveStream(raw net.Conn, from string) {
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
	if IsEdge(from) && !slices.Contains(t.options.Edges.Services, rpc.Service(service)) {
		service = nil // no service has this name
	}
	t.services.deliver(rpc.Service(service), newStream(raw, from))
}
