package cluster

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/harness"
)

// outside is the number of all that is no node and calls nodes: edges. A node that is cut off from
// the other nodes still reaches them.
const outside = 0

// Network is everything between the nodes of a cluster, which are numbered from 1.
// It is safe for concurrent use.
type Network struct {
	ctx     context.Context
	proxies []*proxy
	links   map[[2]int]*link // from, to
	hosts   map[string]int   // a node's address without port
	flows   sync.Map         // its keys are the open connections, as *flow
}

// NewNetwork returns a network to the nodes that will listen at the given addresses. Each must
// have a host of its own, from which the node also dials. The seed determines delays and losses.
func NewNetwork(t testing.TB, seed uint64, addresses ...string) *Network {
	t.Helper()
	n := &Network{links: map[[2]int]*link{}, hosts: map[string]int{"127.0.0.1": outside}}
	ctx, stop := context.WithCancel(context.Background())
	n.ctx = ctx
	t.Cleanup(stop) // after the nodes are killed, so that they log nothing about it
	for i, address := range addresses {
		host, _, _ := strings.Cut(address, ":")
		n.hosts[host] = i + 1
		n.proxies = append(n.proxies, &proxy{network: n, node: i + 1, address: harness.Address(t, "127.0.0.1"), target: address})
	}
	for from := range len(addresses) + 1 {
		for to := range len(addresses) + 1 {
			n.links[[2]int{from, to}] = newLink(seed, uint64(len(n.links)))
		}
	}
	for _, p := range n.proxies {
		t.Cleanup(p.refuse)
		if err := p.open(); err != nil {
			t.Fatalf("proxy of node %d: %v", p.node, err)
		}
	}
	return n
}

// Address is where others find the node.
func (n *Network) Address(node int) string { return n.proxies[node-1].address }

// Leave has connections to a node be refused: its process has ended. Those that it
// has are not touched.
func (n *Network) Leave(node int) { n.proxies[node-1].refuse() }

// Enter is the end of Leave.
func (n *Network) Enter(node int) error { return n.proxies[node-1].open() }

// end is the node with that number, or outside for the edges, whose numbers come after the nodes'.
func (n *Network) end(id int) int {
	if id > len(n.proxies) {
		return outside
	}
	return id
}

// Set changes the weather on the way from one node to another, on the connections that
// either of them has dialed.
func (n *Network) Set(from, to int, w Weather) { n.link(from, to).set(w) }

// Cut stops everything between two nodes in both directions.
func (n *Network) Cut(a, b int) {
	n.Set(a, b, Weather{Blocked: true})
	n.Set(b, a, Weather{Blocked: true})
}

// Isolate cuts one node off from all others.
func (n *Network) Isolate(node int) {
	n.each(node, func(other int) { n.Cut(node, other) })
}

// Mute lets a node hear all others and reach none.
func (n *Network) Mute(node int) {
	n.each(node, func(other int) { n.Set(node, other, Weather{Blocked: true}) })
}

// Deafen lets a node reach all others and hear none.
func (n *Network) Deafen(node int) {
	n.each(node, func(other int) { n.Set(other, node, Weather{Blocked: true}) })
}

// Around sets the weather on every way from and to a node.
func (n *Network) Around(node int, w Weather) {
	n.each(node, func(other int) {
		n.Set(node, other, w)
		n.Set(other, node, w)
	})
}

func (n *Network) each(node int, do func(other int)) {
	for other := 1; other <= len(n.proxies); other++ {
		if other != node {
			do(other)
		}
	}
}

// Heal clears the weather everywhere. Connections stay, and deliver what they held.
func (n *Network) Heal() {
	for _, link := range n.links {
		link.set(Weather{})
	}
}

// Reset breaks all connections of a node with the others.
func (n *Network) Reset(node int) {
	for key := range n.flows.Range {
		if flow := key.(*flow); flow.a == n.end(node) || flow.b == n.end(node) {
			flow.reset()
		}
	}
}

func (n *Network) link(from, to int) *link { return n.links[[2]int{n.end(from), n.end(to)}] }

const dialWithin = 5 * time.Second

// proxy stands before one node's cluster address.
type proxy struct {
	network *Network
	node    int
	address string // where others find the node
	target  string

	mu       sync.Mutex
	listener *net.TCPListener // nil while the node's process is gone
}

// open listens, unless it does already.
func (p *proxy) open() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listener != nil {
		return nil
	}
	listener, err := harness.Listen(p.address)
	if err != nil {
		return err
	}
	p.listener = listener
	go p.serve(listener)
	return nil
}

// refuse has the system refuse connections, as it does where nobody listens.
func (p *proxy) refuse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listener != nil {
		harness.Unlisten(p.listener)
		p.listener = nil
	}
}

// serve accepts until the listener is closed.
func (p *proxy) serve(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go p.carry(conn)
	}
}

// carry connects a dialer with the node. Who the dialer is follows from its address;
// a stranger is turned away, because no fault could be aimed at it.
func (p *proxy) carry(conn net.Conn) {
	defer conn.Close()
	from, ok := p.network.hosts[conn.RemoteAddr().(*net.TCPAddr).IP.String()]
	if !ok {
		return
	}
	ctx, cancel := context.WithCancel(p.network.ctx)
	defer cancel()
	dialer := net.Dialer{Timeout: dialWithin}
	node, err := dialer.DialContext(ctx, "tcp", p.target)
	if err != nil {
		return
	}
	defer node.Close()
	flow := &flow{a: from, b: p.node, ends: []net.Conn{conn, node}, cancel: cancel}
	p.network.flows.Store(flow, nil)
	defer p.network.flows.Delete(flow)
	flow.run(ctx, p.network.link(from, p.node), p.network.link(p.node, from))
}

// flow is one connection between two nodes.
type flow struct {
	a, b   int // a has dialed b
	ends   []net.Conn
	cancel context.CancelFunc
}

// run returns when either direction has ended, which ends the other: nodes do not
// half-close.
func (f *flow) run(ctx context.Context, there, back *link) {
	var done sync.WaitGroup
	var bulk atomic.Bool
	stop := context.AfterFunc(ctx, f.close)
	defer stop()
	carry := func(p *pipe) {
		defer f.cancel()
		p.run(ctx)
	}
	done.Go(func() { carry(newPipe(f.ends[0], f.ends[1], there, &bulk)) })
	done.Go(func() { carry(newPipe(f.ends[1], f.ends[0], back, &bulk)) })
	done.Wait()
}

// reset breaks the connection so that both ends get an error and not an end.
func (f *flow) reset() {
	for _, end := range f.ends {
		if tcp, ok := end.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0) // a connection that is closed already needs none
		}
	}
	f.cancel()
}

func (f *flow) close() {
	for _, end := range f.ends {
		end.Close()
	}
}
