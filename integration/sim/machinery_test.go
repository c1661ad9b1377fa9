package sim

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/cmd/ursula/coldstore"
	"ursula/core/objstore"
)

// connected runs test in a bubble with a connection from a client to a server.
func connected(t *testing.T, test func(t *testing.T, client, server *conn)) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(rand.New(rand.NewPCG(1, 0)), time.Millisecond)
		l, err := n.boot(netip.MustParseAddr("10.0.0.1")).Listen("10.0.0.1:1")
		if err != nil {
			t.Fatal(err)
		}
		client, err := n.boot(netip.MustParseAddr("10.0.0.2")).Dial(t.Context(), "10.0.0.1:1")
		if err != nil {
			t.Fatal(err)
		}
		server, _ := l.Accept()
		test(t, client.(*conn), server.(*conn))
	})
}

// expect reads for a minute at most. A nil error stands for the end of the stream.
func expect(t *testing.T, c net.Conn, want string, wantErr error) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(c); string(got) != want || !errors.Is(err, wantErr) {
		t.Errorf("read %q, %v; want %q, %v", got, err, want, wantErr)
	}
}

func TestPartitionHoldsOneDirection(t *testing.T) {
	connected(t, func(t *testing.T, client, server *conn) {
		heal := client.host.add(rule{hold: true, match: func(from, _ netip.Addr) bool { return from == client.host.ip }})
		io.WriteString(client, "request")
		io.WriteString(server, "event")
		expect(t, server, "", os.ErrDeadlineExceeded)
		expect(t, client, "event", os.ErrDeadlineExceeded)
		client.Close()
		if !heal() {
			t.Error("the rule reports no effect")
		}
		expect(t, server, "request", nil)
	})
}

func TestKillClosesConnections(t *testing.T) {
	connected(t, func(t *testing.T, client, server *conn) {
		io.WriteString(server, "before")
		server.host.kill(false)
		io.WriteString(server, "after")
		expect(t, client, "before", nil)
		if _, err := client.host.Dial(t.Context(), "10.0.0.1:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial: %v", err)
		}
	})
}

func TestPowerLossIsSilentUntilTheMachineBoots(t *testing.T) {
	connected(t, func(t *testing.T, client, server *conn) {
		io.WriteString(server, "in flight")
		server.host.kill(true)
		expect(t, client, "", os.ErrDeadlineExceeded)
		client.host.boot(server.host.ip)
		expect(t, client, "", syscall.ECONNRESET)
	})
}

func TestPowerLossLeavesNoGapInAConnection(t *testing.T) {
	connected(t, func(t *testing.T, client, server *conn) {
		for _, delay := range []time.Duration{0, time.Hour, 0} {
			server.host.mu.Lock()
			server.deliver([]byte(delay.String()), delay)
			server.host.mu.Unlock()
			time.Sleep(time.Second)
		}
		server.host.kill(true)
		client.host.boot(server.host.ip)
		expect(t, client, "0s", syscall.ECONNRESET)
	})
}

func TestCrashedServerHasNoEffect(t *testing.T) {
	t.Parallel()
	p := NewPlan(1, 0)
	p.Nodes, p.Edges, p.Config.Cold.Store.URL = 1, 0, StoreURL
	Run(t, p, func(c *Cluster) error {
		ctx, s := context.Background(), c.Nodes()[0]
		if err := c.Start(ctx); err != nil {
			return err
		}
		old := s.last()
		store, _ := c.OpenStore(ctx, coldstore.Description{URL: StoreURL})
		time.AfterFunc(p.StoreLatency/2, s.PowerOff)
		_ = remoteStore{store, StoreURL, old}.Put(ctx, "late.txt")
		if _, err := old.disk.Create("/data/late"); err != nil {
			return err
		}
		if _, err := store.Stat(ctx, "late.txt"); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("the object: %v", err)
		}
		if _, err := s.FS().Stat("/data/late"); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the file: %v", err)
		}
		if _, err := old.host.Listen(s.address(1)); err == nil {
			t.Error("the crashed server listens")
		}
		return c.Start(ctx)
	})
}
