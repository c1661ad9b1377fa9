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
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/nodetls"
	"ursula/infra/rpc/transport/wire"
)

// opened is a connection after the handshake: each side knows the other and has admitted it.
type opened struct {
	conn net.Conn // TLS on top of base, or base itself
	// base is the underlying connection. Closing it skips TLS's close_notify, which would block if
	// the peer does not read.
	base    *baseConn
	peer    PeerIdentity
	class   Class
	dialed  bool
	version byte
}

func newOpened(raw net.Conn) *opened {
	l := newBaseConn(raw)
	return &opened{conn: l, base: l}
}

// open dials address. node is the id that is expected there, "" for any.
func (t *Transport) open(ctx context.Context, address, node string, class Class, count *traffic) (*opened, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, t.options.DeadAfter, errHandshake)
	defer cancel()
	raw, err := t.options.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	o := newOpened(raw)
	o.class, o.dialed = class, true
	return o, o.complete(ctx, count, func() error { return t.greet(ctx, o, node) })
}

// receive is the other side of open.
func (t *Transport) receive(ctx context.Context, raw net.Conn) (*opened, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, t.options.DeadAfter, errHandshake)
	defer cancel()
	o := newOpened(raw)
	return o, o.complete(ctx, new(traffic), func() error { return t.answer(ctx, o) })
}

var errHandshake = errors.New("handshake took too long")

// complete runs a handshake that ends with ctx, and counts the traffic after it.
func (o *opened) complete(ctx context.Context, count *traffic, handshake func() error) error {
	stop := context.AfterFunc(ctx, func() { _ = o.base.SetDeadline(time.Unix(1, 0)) })
	err := handshake()
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = o.base.Close()
		return err
	}
	o.base.traffic = count
	return nil
}

func (t *Transport) greet(ctx context.Context, o *opened, node string) error {
	if t.certificates == nil {
		return t.sendHello(o, node)
	}
	secured, explain, err := t.certificates.Client(ctx, o.base)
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
	offer := t.offerFor(o, wire.Highest)
	hello := wire.Hello{Lowest: wire.Lowest, Highest: offer.version, Class: byte(o.class), From: self}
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
	if a.Version < wire.Lowest || a.Version > hello.Highest {
		return refused(fmt.Sprintf("node %s chose version %d", a.From.Node, a.Version))
	}
	offer.settle(a.Version)
	o.peer, o.version = a.From, a.Version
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
		secured, err := t.certificates.Server(ctx, o.base)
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
	a := wire.Reply{Lowest: wire.Lowest, Highest: t.options.highest(), From: self}
	o.peer, o.class = hello.From, Class(hello.Class)
	a.Version = hello.Choose(a.Lowest, t.offerFor(o, hello.Highest).version)
	o.version = a.Version
	refusal := t.validateHello(self, hello, a.Version)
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

// unidentified holds those connections. At the limit it closes the oldest, so that silent
// connections cannot lock out peers.
type unidentified struct {
	mu    sync.Mutex
	conns list.List // net.Conn values, oldest first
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

func (t *Transport) validateHello(self PeerIdentity, h wire.Hello, version byte) error {
	if version == 0 {
		return fmt.Errorf("node %s speaks versions %d..%d, node %s wants %d..%d",
			h.From.Node, h.Lowest, h.Highest, self.Node, wire.Lowest, t.options.highest())
	}
	if c := Class(h.Class); c != ClassLog && c != ClassCall && c != ClassBulk {
		return fmt.Errorf("no connections of class %d", h.Class)
	}
	return t.admit(self, h.From, Class(h.Class))
}

// admit refuses nodes of other clusters. Admit may let in a node that has no cluster yet.
func (t *Transport) admit(self, peer PeerIdentity, class Class) error {
	if self.Cluster != "" && peer.Cluster != "" && self.Cluster != peer.Cluster {
		return fmt.Errorf("node %s is of cluster %q, node %s of %q", self.Node, self.Cluster, peer.Node, peer.Cluster)
	}
	if peer.Node == "" || peer.Node == self.Node {
		return fmt.Errorf("node id %q is not a peer's", peer.Node)
	}
	if IsEdge(peer.Node) {
		return t.options.Edges.admit(class)
	}
	return t.options.Admit(peer, class)
}

// recheckAll closes the connections of nodes that Admit now rejects. Since the handshake, the
// member may have been replaced by another data directory at the same address.
func (t *Transport) recheckAll() {
	for _, p := range t.allPeers() {
		recheckLink(t, p.log)
		recheckLink(t, p.call)
		recheckLink(t, p.bulk)
	}
	for _, c := range t.inbound.all() {
		t.recheck(c)
	}
}

func recheckLink[C carrier](t *Transport, l *link[C]) {
	if c, up, _, _ := l.state(); up {
		t.recheck(c)
	}
}

// recheck calls Admit again for a connection. Call it once the connection is visible to recheckAll,
// so that one of the two notices a membership change during the handshake.
func (t *Transport) recheck(c carrier) {
	peer, class := c.admitted()
	if err := t.admit(t.options.Identity(), peer, class); err != nil {
		c.fail(refused(err.Error()))
	}
}

// Probe dials address, and returns which node answers. It is for a node that knows where a
// cluster is, and not yet its members.
func (t *Transport) Probe(ctx context.Context, address string) (PeerIdentity, error) {
	o, err := t.open(ctx, address, "", ClassCall, new(traffic))
	if err != nil {
		return PeerIdentity{}, unreachable(err)
	}
	_ = o.base.Close()
	return o.peer, nil
}

// An edge is a process that calls nodes and is not one itself: nodes do not dial it, and it may
// ask them only for what EdgeRights list.

// edgePrefix begins the ids of edges. Ids of nodes have no colon.
const edgePrefix = "edge:"

// revisedPrefix begins the ids that EdgeID returns. Without the second colon, a node of release
// 0.10 leaves identities and folds out of its answers.
const revisedPrefix = edgePrefix + "2:"

// EdgeID returns the id of an edge with this name.
func EdgeID(name string) string { return revisedPrefix + name }

// IsEdge reports whether an id is an edge's.
func IsEdge(id string) bool { return strings.HasPrefix(id, edgePrefix) }

// EdgeRights are the calls that a node answers to edges, and the services to which they may open
// streams.
type EdgeRights struct {
	Methods  []rpc.Method
	Services []rpc.Service
}

func (r *EdgeRights) call(m rpc.Method) bool { return slices.Contains(r.Methods, m) }

// admit refuses the connection classes in which edges have no rights.
func (r *EdgeRights) admit(class Class) error {
	if class == ClassCall && len(r.Methods) > 0 || class == ClassBulk && len(r.Services) > 0 {
		return nil
	}
	return fmt.Errorf("edges must not open connections of class %s to this node", class)
}

// matchRole refuses an edge with the certificate of a node, and a node with that of an edge.
func matchRole(id string, certified bool) error {
	switch {
	case IsEdge(id) && !certified:
		return fmt.Errorf("the certificate of %s is not an edge's: its subject needs the organizational unit %s", id, nodetls.EdgeUnit)
	case certified && !IsEdge(id):
		return fmt.Errorf("the certificate of node %s is an edge's: its subject has the organizational unit %s", id, nodetls.EdgeUnit)
	}
	return nil
}
