//go:build invariants

package raftnode_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/replication/raftgroup/enginetest"
)

// slowSnapshots blocks the state machine during a snapshot.
type slowSnapshots struct{ buggify.Seam }

func (slowSnapshots) Before(c buggify.Call) (buggify.Fault, time.Duration) {
	if strings.Contains(c.Name, "FSM.Snapshot") {
		time.Sleep(200 * time.Millisecond)
	}
	return 0, 0
}

func (slowSnapshots) After(buggify.Call) {}

// At its shutdown, Raft chooses at random whether to apply a committed change, or to drop it
// without an answer.
func TestCloseAnswersAChangeOfMembers(t *testing.T) {
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			c := enginetest.NewCluster(t, "a")
			defer time.Sleep(time.Minute)
			defer c.Close()
			c.Create()
			c.Stop("a")
			c.Nodes["a"].Options.Seam = slowSnapshots{}
			c.Restart("a")
			time.Sleep(time.Minute)
			_, a := c.Leader()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			enginetest.Propose(t, a, *enginetest.Appended("v1/a", "1"))
			go func() { _ = a.Save(ctx) }()
			time.Sleep(50 * time.Millisecond)
			changed := make(chan error, 1)
			go func() { changed <- a.AddLearner(ctx, "b") }()
			time.Sleep(10 * time.Millisecond)
			c.Stop("a")
			if err := <-changed; errors.Is(err, context.DeadlineExceeded) {
				t.Fatal("the change got no answer")
			}
		})
	}
}
