//go:build invariants

package raftnode_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/replication/raftgroup/enginetest"
)

// heldChange is a seam that holds the next change of members, once it is armed.
type heldChange struct {
	armed  atomic.Bool
	resume chan struct{}
}

func (h *heldChange) Before(c buggify.Call) (buggify.Fault, time.Duration) {
	if strings.Contains(c.Name, "change of members") && h.armed.Swap(false) {
		<-h.resume
	}
	return 0, 0
}

func (*heldChange) After(buggify.Call) {}
func (*heldChange) Crash(cause error)  { panic(cause) }

func TestADelayedRemovalTakesNoSecondVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c", "d")
		defer c.Close()
		c.Create()
		c.Stop("a")
		seam := &heldChange{resume: make(chan struct{})}
		c.Nodes["a"].Options.Seam = seam
		a := c.Restart("a")
		c.Take("a")
		seam.armed.Store(true)
		late := make(chan error, 1)
		go func() { late <- a.Remove(t.Context(), "c") }()
		synctest.Wait()

		c.Take("b")
		if err := c.Node("b").Remove(t.Context(), "d"); err != nil {
			t.Error(err)
		}
		c.Take("a")
		close(seam.resume)
		if err := <-late; err == nil {
			t.Error("the delayed removal has succeeded")
		}
		wantVoters(t, a, "a", "b", "c")
	})
}
