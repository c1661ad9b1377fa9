package transport

import (
	"bytes"
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"ursula/core/base/socket"
	"ursula/infra/rpc/transport/nodetls"
	"ursula/infra/rpc/transport/wire"
)

// opened is a connection after the handshake: each side knows the other and has admitted it.
type opened struct {
	conn    net.Conn
	traffic *traffic
	peer    Identity
	class   Class
	dialed  bool
}

// open dials address. node is the id that is expected there, "" for any.
func (t *Transport) open(ctx context.Context, address, node string, class Class, count *traffic) (*opened, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, t.options.DeadAfter, errHandshake)
	defer cancel()
	raw, err := t.options.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	o := &opened{conn: fast(raw), traffic: count, class: class, dialed: true}
	return o, t.complete(ctx, o, func() error { return t.greet(ctx, o, node) })
}

// receive is the other side of open.
func (t *Transport) receive(ctx context.Context, raw net.Conn) (*opened, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, t.options.DeadAfter, errHandshake)
	defer cancel()
	o := &opened{conn: fast(raw), traffic: new(traffic)}
	return o, t.complete(ctx, o, func() error { return t.answer(ctx, o) })
}

// fast replaces a socket by one whose system calls bypass the Go scheduler.
func fast(raw net.Conn) net.Conn {
	if c := socket.New(raw); c != nil {
		return c
	}
	return raw
}

var errHandshake = errors.New("handshake took too long")

// complete runs a handshake that ends with ctx, and counts the traffic after it.
func (t *Transport) complete(ctx context.Context, o *opened, handshake func() error) error {
	raw := o.conn
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	err := handshake()
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = raw.Close()
		return err
	}
	o.conn = meter{o.conn, raw, o.traffic}
	return nil
}

func (t *Transport) greet(ctx context.Context, o *opened, node string) error {
	if t.certificates == nil {
		return t.sendHello(o, node)
	}
	secured, explain, err := t.certificates.Client(ctx, o.conn)
	if err != nil {
		return err
	}
	o.conn = secured
	if nodetls.IsEdge(secured) {
		return refused("the certificate at this address is an edge's and not a node's")
	}
	return explain(t.sendHello(o, node))
}

func (t *Transport) sendHello(o *opened, node string) error {
	self := t.options.Identity()
	hello := wire.Hello{Lowest: wire.Lowest, Highest: wire.Highest, Class: byte(o.class), From: self}
	if _, err := hello.WriteTo(o.conn); err != nil {
		return fmt.Errorf("send hello: %w", err)
	}
	a, err := wire.ReadReply(o.conn)
	if err != nil {
		return err
	}
	if a.Refused {
		return refused(a.Reason)
	}
	if a.Version < wire.Lowest || a.Version > wire.Highest {
		return refused(fmt.Sprintf("node %s chose version %d", a.From.Node, a.Version))
	}
	o.peer = a.From
	if node != "" && o.peer.Node != node {
		return refused(fmt.Sprintf("this is node %q and not %q", o.peer.Node, node))
	}
	if err := t.admit(self, o.peer, o.class); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return nil
}

func (t *Transport) answer(ctx context.Context, o *opened) error {
	if t.certificates != nil {
		secured, err := t.certificates.Server(ctx, o.conn)
		if err != nil {
			demandTLS(o.conn, err)
			return err
		}
		o.conn = secured
	}
	hello, err := wire.ReadHello(o.conn)
	if err != nil {
		return err
	}
	self := t.options.Identity()
	a := wire.Reply{Lowest: wire.Lowest, Highest: wire.Highest, From: self}
	a.Version = hello.Choose(wire.Lowest, wire.Highest)
	o.peer, o.class = hello.From, Class(hello.Class)
	refusal := t.judge(self, hello, a.Version)
	if refusal == nil && t.certificates != nil {
		refusal = matchRole(hello.From.Node, nodetls.IsEdge(o.conn))
	}
	if refusal != nil {
		a.Refused, a.Reason = true, refusal.Error()
	}
	if _, err := a.WriteTo(o.conn); err != nil {
		return fmt.Errorf("answer hello: %w", err)
	}
	return refusal
}

// demandTLS tells a node that dialed without TLS why it is refused, and nothing about this node.
func demandTLS(conn io.Writer, err error) {
	var noTLS tls.RecordHeaderError
	if errors.As(err, &noTLS) && bytes.HasPrefix(noTLS.RecordHeader[:], []byte(wire.Magic)) {
		a := wire.Reply{Lowest: wire.Lowest, Highest: wire.Highest, Refused: true, Reason: "connections to this node need TLS"}
		_, _ = a.WriteTo(conn) // it is refused in any case
	}
}

// dialFrom returns a dialer whose connections come from the IP of local, if that has one.
func dialFrom(local net.Addr) func(context.Context, string) (net.Conn, error) {
	d := &net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: time.Second, Count: 3},
		Control:         limitUnacknowledged,
	}
	if tcp, ok := local.(*net.TCPAddr); ok && !tcp.IP.IsUnspecified() {
		d.LocalAddr = &net.TCPAddr{IP: tcp.IP, Zone: tcp.Zone}
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", address)
	}
}

// maxUnidentified bounds the connections whose handshake is not complete.
const maxUnidentified = 64

// unidentified holds those connections. Beyond the limit it closes the oldest, so that
// connections that say nothing keep no peer out.
type unidentified struct {
	mu    sync.Mutex
	conns list.List // of net.Conn, the oldest first
}

func (u *unidentified) add(raw net.Conn) *list.Element {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.conns.Len() >= maxUnidentified {
		_ = u.conns.Remove(u.conns.Front()).(net.Conn).Close()
	}
	return u.conns.PushBack(raw)
}

func (u *unidentified) remove(e *list.Element) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.conns.Remove(e)
}
