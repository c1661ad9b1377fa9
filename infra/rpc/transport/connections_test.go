package transport_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
	"ursula/infra/rpc/transport/wire"
)

const echo rpc.Method = 1

func echoing(n *transporttest.Node) {
	n.Handle(echo, func(_ context.Context, _ string, payload []byte) ([]byte, error) { return payload, nil })
}

// TestAFrozenPeerIsNoticedAndReplaced: its connections stay open, and say
// nothing.
func TestAFrozenPeerIsNoticedAndReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes, one, two := pair(t)
		echoing(two)
		time.Sleep(time.Minute) // pings keep idle connections
		transporttest.Await(t, true, one, two)
		pipes.Freeze()
		began := time.Now()
		_, err := one.Call(t.Context(), "2", echo, []byte("x"))
		if took := time.Since(began); !errors.Is(err, transport.ErrLost) || took > 4*time.Second {
			t.Errorf("%v after %v", err, took)
		}
		transporttest.Await(t, false, one, two)
		if _, err := one.Call(t.Context(), "2", echo, nil); !errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrLost) {
			t.Errorf("while it is frozen: %v", err)
		}
		pipes.Thaw()
		transporttest.Await(t, true, one, two)
		if b, err := one.Call(t.Context(), "2", echo, []byte("x")); err != nil || string(b) != "x" {
			t.Errorf("after it: %q, %v", b, err)
		}
	})
}

// TestAPeerThatTakesNothingIsNoticed: here writes wait, and what is read is only
// enough to look alive.
func TestAPeerThatTakesNothingIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, l := facing(t)
		defer l.Close()
		raw := handshaken(t, l, transport.ClassCall)
		go pongs(raw, t.Context().Done())
		began := time.Now()
		_, err := one.Call(t.Context(), "2", echo, []byte("x"))
		if took := time.Since(began); !errors.Is(err, transport.ErrLost) || took > 5*time.Second {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// pongs says something every second that nobody asked for.
func pongs(raw net.Conn, done <-chan struct{}) {
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for {
		select {
		case <-second.C:
			b := wire.Begin(nil, wire.Header{Kind: wire.Pong})
			wire.Finish(b)
			_, _ = raw.Write(b)
		case <-done:
			return
		}
	}
}

// handshaken accepts a connection of a class and leaves it alone.
func handshaken(t *testing.T, l net.Listener, class transport.Class) net.Conn {
	for {
		raw, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		h, err := wire.ReadHello(raw)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = wire.Reply{Refused: h.Class != byte(class), Version: wire.Lowest, From: wire.PeerIdentity{Node: "2"}}.WriteTo(raw)
		if h.Class == byte(class) {
			return raw
		}
		_ = raw.Close()
	}
}

func TestUnreachableWithoutAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := transporttest.NewNetwork().Node(t, "1")
		one.SetPeers(map[string]string{"2": "nowhere", "1": "itself"})
		for _, peer := range []string{"1", "2", "3"} {
			if _, err := one.Call(t.Context(), peer, echo); !errors.Is(err, transport.ErrUnreachable) {
				t.Errorf("peer %s: %v", peer, err)
			}
		}
		_ = one.Close()
		if _, err := one.Call(t.Context(), "2", echo); !errors.Is(err, transport.ErrUnreachable) || !errors.Is(err, transport.ErrClosed) {
			t.Errorf("closed: %v", err)
		}
	})
}

func identity(i transport.PeerIdentity) transporttest.Option {
	return func(o *transport.Options) { o.Identity = func() transport.PeerIdentity { return i } }
}

func TestWhoIsRefused(t *testing.T) {
	admit := func(peer transport.PeerIdentity, class transport.Class) error {
		if peer.Disk == "stolen" && class == transport.ClassCall {
			return errors.New("another disk")
		}
		return nil
	}
	for name, c := range map[string]struct {
		two        transport.PeerIdentity // identity of the node where node 2 should be
		oneDialing string                 // why node 1 does not reach it, "" if it does
		twoDialing string
	}{
		"another cluster": {transport.PeerIdentity{Cluster: "x", Node: "2"}, `of cluster "x"`, `of "x"`},
		"another disk":    {transport.PeerIdentity{Cluster: "c", Node: "2", Disk: "stolen"}, "another disk", "another disk"},
		"another node":    {transport.PeerIdentity{Cluster: "c", Node: "3"}, `node "3" and not "2"`, ""},
		"no cluster yet":  {transport.PeerIdentity{Node: "2"}, "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			pipes := transporttest.NewNetwork()
			one := pipes.Node(t, "1", func(o *transport.Options) { o.Admit = admit })
			two := pipes.Node(t, "2", identity(c.two))
			echoing(one)
			echoing(two)
			one.SetPeers(map[string]string{"2": "2"})
			two.SetPeers(map[string]string{"1": "1"})
			_, err := one.Call(t.Context(), "2", echo)
			wantRefusal(t, name+", node 1 dialing", err, c.oneDialing)
			_, err = two.Call(t.Context(), "1", echo)
			wantRefusal(t, name+", node 2 dialing", err, c.twoDialing)
		})
	}
}

func wantRefusal(t *testing.T, name string, err error, reason string) {
	t.Helper()
	if reason == "" && err != nil {
		t.Errorf("%s: %v", name, err)
	}
	if reason != "" && (!errors.Is(err, transport.ErrRefused) || !errors.Is(err, transport.ErrUnreachable) || !strings.Contains(err.Error(), reason)) {
		t.Errorf("%s: %v, want %q", name, err, reason)
	}
}

func TestVersionsSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := transporttest.NewNetwork()
		one := pipes.Node(t, "1")
		raw, err := pipes.Dial(t.Context(), "1")
		if err != nil {
			t.Fatal(err)
		}
		_, _ = wire.Hello{Lowest: 5, Highest: 6, Class: 1, From: wire.PeerIdentity{Node: "2"}}.WriteTo(raw)
		a, err := wire.ReadReply(raw)
		if err != nil || !a.Refused || !strings.Contains(a.Reason, "speaks versions 5..6, node 1 wants 2..3") {
			t.Errorf("%+v, %v", a, err)
		}
		_ = one.Close()
	})
}

func TestAPeerMovesToAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes, one, two := pair(t)
		echoing(two)
		_ = two.Close()
		transporttest.Await(t, false, one)
		moved := pipes.Node(t, "elsewhere", identity(transport.PeerIdentity{Cluster: "c", Node: "2"}))
		echoing(moved)
		one.SetPeers(map[string]string{"2": "elsewhere"})
		transporttest.Await(t, true, one)
		if b, err := one.Call(t.Context(), "2", echo, []byte("x")); err != nil || string(b) != "x" {
			t.Errorf("%q, %v", b, err)
		}
		one.SetPeers(nil)
		if _, err := one.Call(t.Context(), "2", echo); !errors.Is(err, transport.ErrUnreachable) {
			t.Errorf("removed: %v", err)
		}
		if len(one.Peers()) != 0 {
			t.Errorf("%+v", one.Peers())
		}
	})
}

// TestAPeerThatConnectsAgain: it has started again, and what it left behind is
// in nobody's way.
func TestAPeerThatConnectsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := transporttest.NewNetwork()
		pipes.Node(t, "1")
		before, began := transporttest.Connect(t, pipes, "1", transport.ClassCall), time.Now()
		after := transporttest.Connect(t, pipes, "1", transport.ClassCall)
		if _, ok := <-before.Requests; ok || time.Since(began) > 0 {
			t.Error("the earlier connection is still there")
		}
		after.Send(wire.Header{Kind: wire.Call, ID: 1}, nil)
		if h := <-after.Requests; h.Kind != wire.Call.Answer() {
			t.Errorf("%+v", h)
		}
	})
}

func TestProbeTellsWhoIsThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := transporttest.NewNetwork()
		one := pipes.Node(t, "1", identity(transport.PeerIdentity{Node: "1"}))
		pipes.Node(t, "2")
		if who, err := one.Probe(t.Context(), "2"); err != nil || who != (transport.PeerIdentity{Cluster: "c", Node: "2", Disk: "d2"}) {
			t.Errorf("%+v, %v", who, err)
		}
		if _, err := one.Probe(t.Context(), "nowhere"); !errors.Is(err, transport.ErrUnreachable) {
			t.Error(err)
		}
	})
}

func TestStatusTellsOfEachLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, _ := pair(t)
		time.Sleep(10 * time.Second)
		p := one.Peers()
		if len(p) != 1 || p[0].ID != "2" || p[0].Address != "2" || len(p[0].Links) != 3 {
			t.Fatalf("%+v", p)
		}
		for _, l := range p[0].Links {
			if l.Class == transport.ClassBulk {
				continue
			}
			if !l.Connected || l.LastError != nil || l.BytesIn == 0 || l.BytesOut == 0 {
				t.Errorf("%v: %+v", l.Class, l)
			}
		}
	})
}
