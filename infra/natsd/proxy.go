package natsd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
)

const (
	openTimeout     = 5 * time.Second // time for a stream to open, and for its preamble
	maxRoutes       = 4               // routes per peer; normally there is one
	maxUnidentified = 16              // accepted connections of which the sender is not known yet
)

// proxy joins the server's routes to those of the peers, by streams between the nodes. For
// a peer with a smaller id there is a loopback listener: the server dials it as that peer's
// route. The streams of peers with a greater id are accepted, and joined to the server's
// own route port.
type proxy struct {
	self      string
	open      func(context.Context, string) (net.Conn, error)
	routePort string     // address of the server's route port
	relay     Relay      // if not nil, replaces the route port and the loopback listeners
	allowed   *allowList // connections that the server accepts at the route port
	secret    string     // password that the server sends to a loopback listener
	log       *slog.Logger

	ctx  context.Context
	stop context.CancelFunc
	work sync.WaitGroup

	mu    sync.Mutex
	peers map[string]*peer
}

// peer is a node that may have routes to this one.
type peer struct {
	id       string
	listener net.Listener // loopback listener; nil for a peer that opens the streams
	removed  bool
	routes   map[net.Conn]struct{} // by the stream to the peer
}

func newProxy(n *Node) *proxy {
	o := &n.opts
	x := &proxy{
		self:      o.NodeID,
		open:      o.Open,
		routePort: n.server.ClusterAddr().String(),
		relay:     n.relay,
		allowed:   n.allowed,
		secret:    n.secret,
		log:       o.Logger,
		peers:     make(map[string]*peer),
	}
	x.ctx, x.stop = context.WithCancel(context.Background())
	return x
}

func (x *proxy) accept(l net.Listener) { x.work.Go(func() { x.serve(l) }) }

// close ends all routes and returns when they have ended. The listener must be closed
// already.
func (x *proxy) close() {
	x.stop()
	x.mu.Lock()
	for _, p := range x.peers {
		x.remove(p)
	}
	x.mu.Unlock()
	x.work.Wait()
}

// extend adds peers, and returns the addresses of the loopback listeners for ids. With an
// error it has added those that it could.
func (x *proxy) extend(ids []string) (addresses []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, id := range ids {
		if e := x.add(id); e != nil {
			err = e
		}
		if p := x.peers[id]; p != nil && p.listener != nil {
			addresses = append(addresses, p.listener.Addr().String())
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), err
}

// retain removes the peers that are not among ids.
func (x *proxy) retain(ids []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for id, p := range x.peers {
		if !slices.Contains(ids, id) {
			x.remove(p)
		}
	}
}

// add adds a peer unless it exists; mu is held.
func (x *proxy) add(id string) error {
	if id == x.self || x.peers[id] != nil || x.ctx.Err() != nil {
		return nil
	}
	p := &peer{id: id, routes: make(map[net.Conn]struct{})}
	switch {
	case x.self < id: // the peer opens the streams
	case x.relay != nil:
		x.work.Go(func() { x.keepRelayed(p) })
	default:
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		p.listener = l
		x.work.Go(func() { x.serveLoopback(p) })
	}
	x.peers[id] = p
	return nil
}

// keepRelayed keeps a route of the relay open to a peer, at the pace at which a server dials.
func (x *proxy) keepRelayed(p *peer) {
	for x.peer(p.id) == p {
		local := x.relay.Route()
		if err := x.dialPeer(p, local); err != nil {
			x.log.Debug("no route", "peer", p.id, "error", err)
		}
		local.Close()
		if backoff.Sleep(x.ctx, time.Second) != nil {
			return
		}
	}
}

// remove ends a peer's routes and admits no others; mu is held.
func (x *proxy) remove(p *peer) {
	p.removed = true
	delete(x.peers, p.id)
	if p.listener != nil {
		p.listener.Close()
	}
	for remote := range p.routes {
		remote.Close()
	}
}

func (x *proxy) peer(id string) *peer {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.peers[id]
}

// serve accepts the streams of peers until the listener is closed.
func (x *proxy) serve(l net.Listener) {
	unidentified := make(chan struct{}, maxUnidentified)
	for {
		remote, err := l.Accept()
		if err != nil {
			return
		}
		unidentified <- struct{}{}
		x.work.Go(func() {
			defer remote.Close()
			p, err := x.identify(remote)
			<-unidentified
			if err == nil {
				err = x.dialServer(p, remote)
			}
			if err != nil {
				x.log.Debug("no route", "error", err)
			}
		})
	}
}

var errNotExpected = errors.New("not a peer that opens routes to this node")

// identify reads which peer has opened a stream.
func (x *proxy) identify(remote net.Conn) (*peer, error) {
	defer context.AfterFunc(x.ctx, func() { remote.Close() })()
	remote.SetDeadline(time.Now().Add(openTimeout))
	id, err := readPreamble(remote)
	if err != nil {
		return nil, err
	}
	p := x.peer(id)
	if p == nil || x.self > id {
		return nil, fmt.Errorf("%w: %q", errNotExpected, id)
	}
	return p, nil
}

// dialServer joins a peer's stream to the server's route port.
func (x *proxy) dialServer(p *peer, remote net.Conn) error {
	if x.relay != nil {
		local := x.relay.Route()
		defer local.Close()
		return x.join(p, remote, local)
	}
	var dialer net.Dialer
	ctx, cancel := context.WithTimeout(x.ctx, openTimeout)
	defer cancel()
	local, err := dialer.DialContext(ctx, "tcp", x.routePort)
	if err != nil {
		return err
	}
	defer local.Close()
	defer x.allowed.add(local)()
	return x.join(p, remote, local)
}

var errTooMany = errors.New("too many routes of one peer, or the peer was removed")

// join carries bytes both ways until either end closes.
func (x *proxy) join(p *peer, remote, local net.Conn) error {
	if !x.admit(p, remote) {
		return errTooMany
	}
	remote.SetDeadline(time.Time{})
	var back sync.WaitGroup
	back.Go(func() { copyAndClose(remote, local) })
	copyAndClose(local, remote)
	back.Wait()
	x.leave(p, remote)
	return nil
}

// copyAndClose copies until one end closes, and closes both.
func copyAndClose(to, from net.Conn) {
	_, _ = io.Copy(to, from) // why it ended makes no difference
	to.Close()
	from.Close()
}

func (x *proxy) admit(p *peer, remote net.Conn) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p.removed || len(p.routes) >= maxRoutes {
		return false
	}
	p.routes[remote] = struct{}{}
	return true
}

func (x *proxy) leave(p *peer, remote net.Conn) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(p.routes, remote)
}

// preambleVersion is the first byte of a stream between nodes. The length-prefixed id of the
// opening node follows, and then the NATS protocol.
const preambleVersion = 1

var errPreamble = errors.New("natsd: bad preamble of a route")

func writePreamble(w io.Writer, id string) error {
	_, err := w.Write(append([]byte{preambleVersion, byte(len(id))}, id...))
	return err
}

func readPreamble(r io.Reader) (id string, err error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return "", fmt.Errorf("%w: %w", errPreamble, err)
	}
	if head[0] != preambleVersion || head[1] == 0 || head[1] > maxNodeID {
		return "", fmt.Errorf("%w: % x", errPreamble, head)
	}
	name := make([]byte, head[1])
	if _, err := io.ReadFull(r, name); err != nil {
		return "", fmt.Errorf("%w: %w", errPreamble, err)
	}
	return string(name), nil
}
