package cluster

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
)

// outside is the endpoint number shared by all edges. A node that is isolated from the other nodes
// still reaches them.
const outside = 0

// Network connects the nodes of a cluster, which are numbered from 1. It is safe for concurrent
// use.
type Network struct {
	ctx     context.Context
	proxies []*proxy
	links   map[[2]int]*link // keyed by {from, to}
	hosts   map[string]int   // node numbers by IP address
	flows   sync.Map         // set of open connections, keyed by *flow

	sharesHost bool // the nodes have no addresses of their own, so hosts identifies nobody
}

// NewNetwork returns a network to the nodes that will listen at the given addresses. Either each
// has a host of its own, from which the node also dials, or all are on 127.0.0.1 and use no TLS.
// The proxies listen at the advertised addresses, or at free ports if those are nil. The seed
// determines delays and losses.
func NewNetwork(t testing.TB, seed uint64, addresses, advertised []string) *Network {
	t.Helper()
	n := &Network{links: map[[2]int]*link{}, hosts: map[string]int{sharedHost: outside}}
	ctx, stop := context.WithCancel(context.Background())
	n.ctx = ctx
	t.Cleanup(stop) // after the nodes are killed, so that they log nothing about it
	for i, address := range addresses {
		host, _, _ := strings.Cut(address, ":")
		n.hosts[host] = i + 1
		n.sharesHost = n.sharesHost || host == sharedHost
		p := &proxy{network: n, node: i + 1, target: address}
		if advertised == nil {
			p.address = harness.Address(t, sharedHost)
		} else {
			p.address = advertised[i]
			harness.Reserve(t, p.address)
		}
		n.proxies = append(n.proxies, p)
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

// Address returns the address of the node's proxy.
func (n *Network) Address(node int) string { return n.proxies[node-1].address }

// Leave refuses new connections to a node, as after its process has exited. Existing connections
// are unaffected.
func (n *Network) Leave(node int) { n.proxies[node-1].refuse() }

// Enter undoes Leave.
func (n *Network) Enter(node int) error { return n.proxies[node-1].open() }

// end maps the id of a node or edge to its endpoint number.
func (n *Network) end(id int) int {
	if id > len(n.proxies) {
		return outside
	}
	return id
}

// Set sets the conditions for traffic from one node to another, whichever of them dialed the
// connection.
func (n *Network) Set(from, to int, w Conditions) { n.link(from, to).set(w) }

// Cut stops everything between two nodes in both directions.
func (n *Network) Cut(a, b int) {
	n.Set(a, b, Conditions{Blocked: true})
	n.Set(b, a, Conditions{Blocked: true})
}

// Isolate cuts one node off from all others.
func (n *Network) Isolate(node int) {
	n.each(node, func(other int) { n.Cut(node, other) })
}

// Mute blocks a node's traffic to the other nodes.
func (n *Network) Mute(node int) {
	n.each(node, func(other int) { n.Set(node, other, Conditions{Blocked: true}) })
}

// Deafen blocks the other nodes' traffic to a node.
func (n *Network) Deafen(node int) {
	n.each(node, func(other int) { n.Set(other, node, Conditions{Blocked: true}) })
}

// Around sets the conditions in both directions between a node and all others.
func (n *Network) Around(node int, w Conditions) {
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

// Heal removes all faults. Connections stay open, and deliver the data that was blocked.
func (n *Network) Heal() {
	for _, link := range n.links {
		link.set(Conditions{})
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

// proxy forwards connections to one node's cluster address.
type proxy struct {
	network *Network
	node    int
	address string // address that peers dial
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

// refuse stops listening, so that dialers get ECONNREFUSED.
func (p *proxy) refuse() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listener != nil {
		harness.Unlisten(p.listener)
		p.listener = nil
	}
}

func (p *proxy) serve(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go p.carry(conn)
	}
}

// carry forwards a connection to the node.
func (p *proxy) carry(conn net.Conn) {
	defer conn.Close()
	from, hello, err := p.network.identify(conn)
	if err != nil {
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
	flow := &flow{a: from, b: p.node, hello: hello, ends: []net.Conn{conn, node}, cancel: cancel}
	p.network.flows.Store(flow, nil)
	defer p.network.flows.Delete(flow)
	flow.run(ctx, p.network.link(from, p.node), p.network.link(p.node, from))
}

// flow is one connection between two nodes.
type flow struct {
	a, b   int    // a has dialed b
	hello  []byte // what the proxy has already read from a
	ends   []net.Conn
	cancel context.CancelFunc
}

// run forwards data until either direction ends, and then closes both: nodes do not half-close.
func (f *flow) run(ctx context.Context, there, back *link) {
	var done sync.WaitGroup
	var bulk atomic.Bool
	stop := context.AfterFunc(ctx, f.close)
	defer stop()
	carry := func(p *pipe) {
		defer f.cancel()
		p.run(ctx)
	}
	dialer := io.MultiReader(bytes.NewReader(f.hello), f.ends[0])
	done.Go(func() { carry(newPipe(dialer, f.ends[1], there, &bulk)) })
	done.Go(func() { carry(newPipe(f.ends[1], f.ends[0], back, &bulk)) })
	done.Wait()
}

// reset closes the connection with RST, so that both ends get an error instead of EOF.
func (f *flow) reset() {
	for _, end := range f.ends {
		if tcp, ok := end.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0) // fails only if already closed
		}
	}
	f.cancel()
}

func (f *flow) close() {
	for _, end := range f.ends {
		end.Close()
	}
}
