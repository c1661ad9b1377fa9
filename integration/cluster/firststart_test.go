package cluster

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestKillDuringTheFirstStart kills the nodes of new clusters while they find each other
// and make their groups, each at a moment of its own. Started again they are one cluster.
func TestKillDuringTheFirstStart(t *testing.T) {
	harness.Parallel(t)
	const latestKill = 1500 * time.Millisecond
	random := testtier.Random(t)
	for try := range testtier.Scale(3, 10) {
		t.Run(fmt.Sprint(try), func(t *testing.T) {
			c := Launch(t, Config{})
			within := latestKill / time.Duration(1+random.IntN(4)) // some die all at once
			var killed sync.WaitGroup
			for _, node := range c.Nodes() {
				node.ended = true
				after := time.Duration(random.Int64N(int64(within)))
				killed.Go(func() {
					time.Sleep(after) // the fault that is injected is a moment
					node.Server.Kill()
				})
			}
			killed.Wait()
			for _, node := range c.Nodes() {
				node.Relaunch()
			}
			c.AwaitReady()
			reply, err := wire.NewPatient(c.Node(1).URL()).Create(t.Context(), "first", nil)
			if err != nil || !reply.OK() {
				t.Errorf("killed within %v: create: %v, %v", within, reply, err)
			}
		})
	}
}
