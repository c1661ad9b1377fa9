package transport_test

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"testing/synctest"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
	"ursula/infra/rpc/transport/wire"
)

// rooms gives each node the memory for so many long histories.
func rooms(byNode map[string]int64) transporttest.Option {
	return func(o *transport.Options) { o.HistoryBytes = byNode[o.Identity().Node] * wire.LongHistoryBytes }
}

// remembers sends a name, more than a short history, and the name again. It reports whether the
// name was still known in both directions. echo returns when its bytes have come back.
func remembers(t *testing.T, n *transporttest.Node, class transport.Class, echo func([]byte) ([]byte, error)) bool {
	t.Helper()
	name := make([]byte, 1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(name)
	send := func(b []byte) {
		if got, err := echo(b); err != nil || !bytes.Equal(got, b) {
			t.Fatalf("%d of %d bytes came back: %v", len(got), len(b), err)
		}
	}
	send(name)
	for range 20 {
		send(make([]byte, 10_000))
	}
	before := linkOf(n, class)
	send(name)
	send([]byte("after which the name has been counted"))
	after := linkOf(n, class)
	out, in := after.BytesOut-before.BytesOut, after.BytesIn-before.BytesIn
	if out < 1000 != (in < 1000) {
		t.Errorf("the name took %d bytes in one direction, and %d in the other", out, in)
	}
	return out < 1000
}

func callsRemember(t *testing.T, from, to *transporttest.Node, id string) bool {
	t.Helper()
	to.Handle(rpc.Propose, func(_ context.Context, _ string, payload []byte) ([]byte, error) { return payload, nil })
	return remembers(t, from, transport.ClassCall, func(b []byte) ([]byte, error) { return from.Call(t.Context(), id, rpc.Propose, b) })
}

func TestALongHistoryNeedsRoomAtBothEnds(t *testing.T) {
	for _, c := range []struct {
		one, two int64
		long     bool
	}{{4, 4, true}, {4, 0, false}, {0, 4, false}, {0, 0, false}} {
		synctest.Test(t, func(t *testing.T) {
			_, one, two := pair(t, rooms(map[string]int64{"1": c.one, "2": c.two}))
			if got := callsRemember(t, one, two, "2"); got != c.long {
				t.Errorf("with room for %d and %d, the history is long: %t", c.one, c.two, got)
			}
		})
	}
}

func TestPeersShareTheRoomAndGiveItBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := transporttest.NewNetwork()
		pipes.Node(t, "1", rooms(map[string]int64{"1": 2}))
		greet := func(node string, highest, want byte) net.Conn {
			t.Helper()
			synctest.Wait()
			raw, err := pipes.Dial(t.Context(), "1")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = raw.Close() })
			hello := wire.Hello{Lowest: wire.Lowest, Highest: highest, Class: byte(transport.ClassCall), From: wire.PeerIdentity{Node: node}}
			_, _ = hello.WriteTo(raw)
			if a, err := wire.ReadReply(raw); err != nil || a.Version != want {
				t.Fatalf("node %s offered version %d, and got %+v, %v", node, highest, a, err)
			}
			return raw
		}
		greet("earlier", 3, 3)
		greet("1", 4, 4) // which is refused
		first := greet("first", 4, 4)
		greet("later release", 9, 4)
		greet("third", 4, 3)
		_ = first.Close()
		greet("fourth", 4, 4)
		greet("fifth", 4, 3)
	})
}

func TestEachStreamChoosesItsHistory(t *testing.T) {
	for _, tight := range []string{"1", "2"} {
		room := map[string]int64{"1": 100, "2": 100}
		room[tight] = 4 + 1 // the connections for logs and calls, and one stream
		one, two := tcpPair(t, rooms(room))
		l := two.Service(rpc.ServiceTails)
		if tight == "1" { // the other end gives its room back only after its answer
			if _, err := one.Open(t.Context(), "2", rpc.ServiceEvents); err == nil {
				t.Fatal("opened a stream to no service")
			}
		}
		open := func(long bool) (closeBoth func()) {
			t.Helper()
			opened, err := one.Open(t.Context(), "2", rpc.ServiceTails)
			if err != nil {
				t.Fatal(err)
			}
			accepted, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			pass := func(from, to net.Conn, b []byte) ([]byte, error) {
				if _, err := from.Write(b); err != nil {
					return nil, err
				}
				got := make([]byte, len(b))
				_, err := io.ReadFull(to, got)
				return got, err
			}
			got := remembers(t, one, transport.ClassBulk, func(b []byte) ([]byte, error) {
				b, err := pass(opened, accepted, b)
				if err != nil {
					return nil, err
				}
				return pass(accepted, opened, b)
			})
			if got != long {
				t.Errorf("node %s has little room: the history is long: %t", tight, got)
			}
			return func() { _, _ = opened.Close(), accepted.Close() }
		}
		closeFirst := open(true)
		open(false)
		closeFirst()
		open(true)
	}
}
