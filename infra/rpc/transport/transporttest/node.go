// Package transporttest starts transports for tests: on TCP, on an in-memory network for synctest,
// and against a scripted peer.
package transporttest

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"ursula/infra/rpc/transport"
)

// Node is a transport under test.
type Node struct {
	*transport.Transport
	ID      string
	Address string
	bulk    bool // the node admits connections of ClassBulk
}

// Option changes the options of one node before it starts.
type Option func(*transport.Options)

// Start starts a node that listens on l, in cluster "c" and with the data directory "d" + id.
func Start(t testing.TB, id string, l net.Listener, changes ...Option) *Node {
	t.Helper()
	o := transport.Options{
		Identity: func() transport.PeerIdentity { return transport.PeerIdentity{Cluster: "c", Node: id, Disk: "d" + id} },
		Listener: l,
		Admit:    func(transport.PeerIdentity, transport.Class) error { return nil },
		Logger:   slog.New(slog.DiscardHandler),
	}
	for _, change := range changes {
		change(&o)
	}
	tr, err := transport.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.Close() })
	return &Node{tr, id, l.Addr().String(), true}
}

// OnTCP starts a node on a port of the loopback. It has a long DeadAfter, because on a starved
// machine a connection may be silent for longer than a node would wait.
func OnTCP(t testing.TB, id string, changes ...Option) *Node {
	t.Helper()
	longer := func(o *transport.Options) { o.DeadAfter = 20 * time.Second }
	changes = append([]Option{longer}, changes...)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return Start(t, id, l, changes...)
}

// MakePeers makes all nodes peers of each other.
func MakePeers(nodes ...*Node) {
	addresses := map[string]string{}
	for _, n := range nodes {
		addresses[n.ID] = n.Address
	}
	for _, n := range nodes {
		n.SetPeers(addresses)
	}
}

// Await returns when all links of the nodes are connected, or all are not.
func Await(t testing.TB, connected bool, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		AwaitThat(t, n, func(s transport.LinkStatus) bool {
			return s.Connected == connected || s.Class == transport.ClassBulk && !n.bulk
		})
	}
}

// AwaitThat returns when all links of a node satisfy ok.
func AwaitThat(t testing.TB, n *Node, ok func(transport.LinkStatus) bool) {
	t.Helper()
	deadline := time.After(20 * time.Second)
	for {
		changed := n.Changed()
		if all(n.Peers(), ok) {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("node %s: %+v", n.ID, n.Peers())
		}
	}
}

func all(peers []transport.PeerStatus, ok func(transport.LinkStatus) bool) bool {
	for _, p := range peers {
		for _, l := range p.Links {
			if !ok(l) {
				return false
			}
		}
	}
	return true
}

// Within returns the next value of ch. It fails the test if there is none for 20 s.
func Within[T any](t testing.TB, ch <-chan T) T {
	t.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(20 * time.Second):
		t.Fatal("waited for 20 s")
		panic("unreachable")
	}
}
