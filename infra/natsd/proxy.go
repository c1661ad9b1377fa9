package natsd

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	openTimeout     = 5 * time.Second // for a stream to open, and for its preamble
	maxRoutes       = 4               // of one peer at a time; one is the rule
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
	relay     Relay      // if not nil, takes the place of that port and of the loopback listeners
	allowed   *allowList // what the server accepts there
	secret    string     // that the server sends to a loopback listener
	ended     func()     // called when a route that was in use has ended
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
	listener net.Listener // on the loopback interface; nil for a peer that opens the streams
	removed  bool
	routes   map[net.Conn]struct{} // by the stream to the peer
}

func newProxy(n *Node) *proxy {
	o := &n.opts
	x := &proxy{
		self: o.NodeID, open: o.Open, routePort: n.server.ClusterAddr().String(), relay: n.relay, allowed: n.allowed, secret: n.secret,
		ended: n.lost.report, log: o.Logger,
		peers: make(map[string]*peer),
	}
	x.ctx, x.stop = context.WithCancel(context.Background())
	return x
}

// accept begins to accept the streams of peers.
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

// add adds a peer, unless it is one; mu is held.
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
		select {
		case <-x.ctx.Done():
			return
		case <-time.After(time.Second):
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

// peer returns the peer with an id; nil when there is none.
func (x *proxy) peer(id string) *peer {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.peers[id]
}

func (x *proxy) reaches(id string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	p := x.peers[id]
	return p != nil && len(p.routes) > 0
}

func (x *proxy) reachesAll() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, p := range x.peers {
		if len(p.routes) == 0 {
			return false
		}
	}
	return true
}

// count returns the number of peers.
func (x *proxy) count() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.peers)
}
