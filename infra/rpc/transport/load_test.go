package transport_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
	"ursula/infra/rpc/transport/wire"
)

const windowCalls = 480

// propose makes calls of rpc.Propose one after the other, without waiting for their results. Their
// payloads are their numbers.
func propose(t *testing.T, from *transporttest.Node, u rpc.Until, calls int) <-chan error {
	results := make(chan error, calls)
	for i := range calls {
		go func() {
			_, err := from.CallUntil(t.Context(), u, "2", rpc.Propose, []byte(strconv.Itoa(i)))
			results <- err
		}()
		synctest.Wait()
	}
	return results
}

// slowLeader returns two nodes, of which the second answers rpc.Propose only when it is released.
func slowLeader(t *testing.T, changes ...transporttest.Option) (one, two *transporttest.Node, w *waiting) {
	_, one, two = pair(t, changes...)
	w = waitingAt(two)
	two.Handle(rpc.Propose, w.handle)
	return one, two, w
}

// The caller uses no window, like one of release 0.6.
func TestAFullMethodLeavesRoomForAllOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two, _ := slowLeader(t)
		if err := <-propose(t, one, rpc.Until{Priority: true}, 513); !errors.Is(err, rpc.ErrBusy) {
			t.Fatal(err)
		}
		for _, m := range rpc.Methods(rpc.Nodes | rpc.Edges) {
			two.Handle(m, func(context.Context, string, []byte) ([]byte, error) { return nil, nil })
			if _, err := one.Call(t.Context(), "2", m); err != nil && m != rpc.Propose {
				t.Errorf("method %d: %v", m, err)
			}
		}
	})
}

func TestCallsForClientsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, _, w := slowLeader(t)
		results := propose(t, one, rpc.Until{}, 600)
		if len(w.begun) != windowCalls || len(results) != 0 {
			t.Fatalf("%d begun, %d refused", len(w.begun), len(results))
		}
		for i := range 600 {
			if got := <-w.begun; got != strconv.Itoa(i) {
				t.Fatalf("call %s has turn %d", got, i)
			}
			w.release <- struct{}{}
			if err := <-results; err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
	})
}

func TestAFullWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, _, w := slowLeader(t)
		propose(t, one, rpc.Until{}, windowCalls)
		began := time.Now()
		check := func(event string, err error, busy bool, after time.Duration) {
			t.Helper()
			if !errors.Is(err, rpc.ErrUnreachable) || errors.Is(err, rpc.ErrBusy) != busy || time.Since(began) != after {
				t.Errorf("%s: %v after %v", event, err, time.Since(began))
			}
			began = time.Now()
		}
		check("no place becomes free", <-propose(t, one, rpc.Until{}, 1), true, 2*time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := one.Call(ctx, "2", rpc.Propose)
		check("the caller gives up", err, true, time.Second)

		over := make(chan struct{})
		results := propose(t, one, rpc.Until{Cancel: over}, 1)
		close(over)
		check("the call is over", <-results, false, 0)

		propose(t, one, rpc.Until{Priority: true}, 1)
		if len(w.begun) != windowCalls+1 {
			t.Errorf("with a call that has priority, %d have begun", len(w.begun))
		}

		results = propose(t, one, rpc.Until{}, 1)
		one.SetPeers(nil)
		check("the connection ends", <-results, false, 0)
	})
}

func TestLargeAppendsLeaveMemoryForTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := make([]byte, 2*wire.MaxBody)
		one, two, w := slowLeader(t, func(o *transport.Options) { o.CallBytes = int64(len(large)) })
		echoing(two)
		go func() { _, _ = one.Call(t.Context(), "2", rpc.Propose, large) }()
		<-w.begun
		if _, err := one.Call(t.Context(), "2", rpc.Propose, large); !errors.Is(err, rpc.ErrBusy) {
			t.Errorf("another append: %v", err)
		}
		if _, err := one.Call(t.Context(), "2", echo, large); err != nil {
			t.Errorf("a call of the cluster: %v", err)
		}
	})
}

func TestACanceledCallGetsNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipes := transporttest.NewNetwork()
		w := waitingAt(pipes.Node(t, "1"))
		peer := transporttest.Connect(t, pipes, "1", transport.ClassCall)
		peer.Send(wire.Header{Kind: wire.Call, Channel: uint32(slow), ID: 1}, nil)
		peer.Send(wire.Header{Kind: wire.Cancel, ID: 1}, nil)
		<-w.ended
		for h := range peer.Requests { // until silence ends the connection
			t.Errorf("got %+v", h)
		}
	})
}
