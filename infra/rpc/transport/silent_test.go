package transport_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport/transporttest"
)

// An edge may still take a silent node for the leader of a group that it has not used for long.
func TestACallToASilentPeerFailsSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, one, _ := pair(t)
		network.Freeze()
		defer network.Thaw()
		time.Sleep(time.Minute)
		transporttest.Await(t, false, one)
		for range 20 {
			began := time.Now()
			if _, err := one.Call(t.Context(), "2", echo, nil); !errors.Is(err, rpc.ErrUnreachable) || time.Since(began) > time.Second/4 {
				t.Fatalf("after %v: %v", time.Since(began), err)
			}
			time.Sleep(300 * time.Millisecond)
		}
	})
}
