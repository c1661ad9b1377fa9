package deployment

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

var errNoNode = errors.New("no node accepts connections")

// balancer forwards TCP connections to one node until that refuses them, and then to the next.
type balancer struct {
	listener net.Listener
	nodes    []string
	chosen   atomic.Int64

	mu    sync.Mutex
	ended *sync.Cond // signalled when open changes
	open  []int      // connections that a node has not closed, by node
}

func newBalancer(t testing.TB, urls []string) *balancer {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatalf("deployment: %v", err)
	}
	b := &balancer{listener: listener, open: make([]int, len(urls))}
	b.ended = sync.NewCond(&b.mu)
	for _, url := range urls {
		b.nodes = append(b.nodes, strings.TrimPrefix(url, "http://"))
	}
	t.Cleanup(func() { listener.Close() })
	go b.serve()
	return b
}

func (b *balancer) address() string { return b.listener.Addr().String() }

// current is the index of the node that was given the newest connection.
func (b *balancer) current() int { return int(b.chosen.Load()) }

func (b *balancer) serve() {
	for {
		client, err := b.listener.Accept()
		if err != nil {
			return
		}
		go b.carry(client.(*net.TCPConn))
	}
}

func (b *balancer) carry(client *net.TCPConn) {
	defer client.Close()
	node, at, err := b.dial()
	if err != nil {
		reset(client)
		return
	}
	defer node.Close()
	var ways sync.WaitGroup
	ways.Go(func() { pass(node, client) })
	ways.Go(func() { pass(client, node); b.count(at, -1) })
	ways.Wait()
}

// dial tries each node once, starting with the last one chosen, and counts the connection as open.
func (b *balancer) dial() (conn *net.TCPConn, at int, err error) {
	first := b.current()
	for i := range b.nodes {
		at := (first + i) % len(b.nodes)
		b.count(at, 1)
		if conn, err := net.Dial("tcp", b.nodes[at]); err == nil {
			b.chosen.CompareAndSwap(int64(first), int64(at))
			return conn.(*net.TCPConn), at, nil
		}
		b.count(at, -1)
	}
	return nil, 0, errNoNode
}

func (b *balancer) count(node, change int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open[node] += change
	b.ended.Broadcast()
}

// awaitClosed waits until the closure of all a dead node's connections has been passed on to the
// clients. The official clients do not retry an append that they send on a dead connection.
func (b *balancer) awaitClosed(node int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.open[node] > 0 {
		b.ended.Wait()
	}
}

// pass copies one direction of a connection, and propagates EOF as EOF and an error as a reset.
func pass(to, from *net.TCPConn) {
	if _, err := io.Copy(to, from); err != nil {
		reset(to)
		from.Close()
		return
	}
	_ = to.CloseWrite() // fails only if already closed
}

func reset(conn *net.TCPConn) {
	_ = conn.SetLinger(0)
	conn.Close()
}
