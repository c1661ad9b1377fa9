package nodetls_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"testing"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
)

// echoPair connects two nodes with TLS. The second one answers method 1 with its payload.
func echoPair(t *testing.T, changes ...transporttest.Option) *transporttest.Node {
	ca := newAuthority(t)
	one := transporttest.OnTCP(t, "1", append(changes, secured(ca.issue(t, t.TempDir(), 2)))...)
	two := transporttest.OnTCP(t, "2", secured(ca.issue(t, t.TempDir(), 3)))
	two.Handle(1, func(_ context.Context, _ string, payload []byte) ([]byte, error) { return payload, nil })
	transporttest.MakePeers(one, two)
	transporttest.Await(t, true, one, two)
	return one
}

func TestASenderWritesItself(t *testing.T) {
	// A long timeout ensures that no ping is being written.
	one := echoPair(t, func(o *transport.Options) { o.DeadAfter *= 100 })
	sent := func() uint64 { return one.Peers()[0].Links[1].BytesOut }
	for range 20 {
		before := sent()
		if !one.Notify("2", 1, []byte("notice")) || sent() == before {
			t.Fatal("Tell has returned before its notice was written")
		}
	}
}

func TestShortWritesLoseNothing(t *testing.T) {
	one := echoPair(t, func(o *transport.Options) {
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err == nil {
				err = c.(*net.TCPConn).SetWriteBuffer(16 << 10)
			}
			return c, err
		}
	})
	var callers sync.WaitGroup
	for i, size := range []int{1, 300, 20_000, 60_000, 61_000, 62_000, 63_000, 64_000, 300_000} {
		callers.Go(func() {
			payload, random := make([]byte, size), rand.NewChaCha8([32]byte{byte(i)})
			for range 2 {
				_, _ = random.Read(payload)
				if answer, err := one.Call(t.Context(), "2", 1, payload); err != nil || !bytes.Equal(answer, payload) {
					t.Errorf("%d bytes came back as %d others: %v", size, len(answer), err)
				}
			}
		})
	}
	callers.Wait()
}
