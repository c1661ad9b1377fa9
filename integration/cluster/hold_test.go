package cluster

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestAnEarlyAppendIsHeldForALeaderOfRelease8 sends an append to an edge of this build, and then
// its predecessor to a node. A stalled machine may outlast a hold, so the test repeats that.
func TestAnEarlyAppendIsHeldForALeaderOfRelease8(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release := harness.Release(t, "0.8")
	harness.Parallel(t)
	c := Start(t, Config{Args: smallFlags(), Binary: release})
	edge, node := wire.NewPatient(c.StartEdge(t).URL()), wire.NewPatient(c.Node(1).URL())
	tries := 0
	harness.Await(t, func(ctx context.Context) error {
		tries++
		name := fmt.Sprint("held-", tries)
		if _, err := edge.Create(ctx, name, nil); err != nil {
			return err
		}
		var late sync.WaitGroup
		defer late.Wait()
		late.Go(func() {
			time.Sleep(100 * time.Millisecond)
			// If this fails, the early append fails too.
			_, _ = node.Append(ctx, name, []byte("a"), wire.Producer("p", 0, 0)...)
		})
		reply, err := edge.Append(ctx, name, []byte("b"), wire.Producer("p", 0, 1)...)
		if err == nil && reply.Status != http.StatusOK {
			err = fmt.Errorf("%v: %w", reply, errNotYet)
		}
		return err
	})
}
