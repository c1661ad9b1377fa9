package transport_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
)

// TestWhoIsNotAdmittedAnyMore: the place of a peer that is connected is given to
// another disk, at the same address. Its connections end in both directions, those of
// others go on, and when it may come again it does.
func TestWhoIsNotAdmittedAnyMore(t *testing.T) {
	var refuse atomic.Bool
	one := transporttest.OnTCP(t, "1", func(o *transport.Options) {
		o.Admit = func(peer transport.PeerIdentity, _ transport.Class) error {
			if refuse.Load() && peer.Disk == "d2" {
				return errors.New("another disk is awaited")
			}
			return nil
		}
	})
	var dials atomic.Int64 // dials from the third node to the first
	two, three := transporttest.OnTCP(t, "2"), transporttest.OnTCP(t, "3", func(o *transport.Options) {
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == one.Address {
				dials.Add(1)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	})
	echoing(one)
	transporttest.MakePeers(one, two, three)
	transporttest.Await(t, true, one, two, three)
	before := dials.Load()

	refuse.Store(true)
	one.SetPeers(map[string]string{"2": two.Address, "3": three.Address})
	two.SetPeers(map[string]string{"1": one.Address}) // awaitThat looks at all peers
	transporttest.AwaitThat(t, two, func(l transport.LinkStatus) bool {
		return !l.Connected && l.LastError != nil && strings.Contains(l.LastError.Error(), "another disk is awaited")
	})
	if _, err := one.Call(t.Context(), "2", echo); !errors.Is(err, transport.ErrRefused) {
		t.Errorf("who gave the place away calls the old disk: %v", err)
	}
	if _, err := two.Call(t.Context(), "1", echo); !errors.Is(err, transport.ErrRefused) {
		t.Errorf("the old disk calls: %v", err)
	}
	if after := dials.Load(); after != before {
		t.Errorf("the third node has dialed %d times, %d times before", after, before)
	}

	refuse.Store(false)
	transporttest.Await(t, true, one, two)
}
