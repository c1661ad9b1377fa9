package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// cut is the end of a start after one of its operations on the disk: the process is killed,
// which leaves all that was written, or the power fails, which leaves a random share.
type cut struct {
	step int    // counted from 1
	seed uint64 // seed of a power cut; 0 for a kill
	gone func() // called first, or nil

	turn      chan struct{} // taken by the operation that is looked at
	seen      int
	operation string
	left      *faultfs.FS // nil if there were fewer operations
}

func (c *cut) of(disk *faultfs.FS) {
	c.turn = make(chan struct{}, 1)
	disk.Observe(func(op faultfs.Op, name string) {
		c.turn <- struct{}{}
		defer func() { <-c.turn }()
		if c.seen++; c.seen != c.step {
			return
		}
		if c.gone != nil {
			c.gone()
		}
		c.operation = fmt.Sprintf("%s of %s", op, name)
		if c.left = disk.KillClone(); c.seed > 0 {
			c.left = disk.CrashClone(rand.New(rand.NewPCG(c.seed, uint64(c.step))))
		}
	})
}

// atEachStep runs a test with a kill and some power cuts after the first operation, the
// second, and so on, until the test reports that there was none to cut after.
func atEachStep(t *testing.T, powerCuts uint64, test func(t *testing.T, c *cut) (reached bool)) {
	steps := 0
	for reached := true; reached && !t.Failed(); steps += testtier.Stride() {
		for seed := range 1 + powerCuts {
			synctest.Test(t, func(t *testing.T) {
				c := &cut{step: steps + 1, seed: seed}
				defer func() {
					if t.Failed() {
						t.Logf("the start ended after operation %d, %s; power cut: %v", c.step, c.operation, seed > 0)
					}
				}()
				reached = test(t, c)
			})
		}
	}
	if steps < 20 {
		t.Errorf("only %d operations were seen", steps)
	}
}

// The very first start of a node ends after each of its operations on the disk. The next
// start gets ready and serves.
func TestCrashAtEveryStepOfTheFirstStart(t *testing.T) {
	testtier.Slow(t)
	atEachStep(t, 3, func(t *testing.T, c *cut) bool {
		disk := faultfs.New()
		c.of(disk)
		closeNode(t, open(t, small(t, disk, RaftWAL)))
		if c.left == nil {
			return false
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n, err := Open(ctx, small(t, c.left, RaftWAL))
		if err != nil {
			t.Errorf("the next start: %v", err)
			return true
		}
		mustCreate(t, n, creation("v1/a", octets))
		closeNode(t, n)
		return true
	})
}

// The same happens to all nodes of a new cluster, each at the same point of its start.
func TestCrashAtEveryStepOfAClustersFirstStart(t *testing.T) {
	testtier.Slow(t)
	atEachStep(t, 1, func(t *testing.T, first *cut) bool {
		c := newTrio(t)
		defer c.close()
		c.beginUntil(first)
		for _, p := range c.peers {
			c.start(p)
		}
		c.ready()
		mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
		c.wantContent("v1/a", "")
		return first.left != nil
	})
}

// beginUntil starts all nodes, and cuts each off where the first one is. What a node does
// after that reaches nobody.
func (c *trio) beginUntil(first *cut) {
	var gone sync.Map
	c.net.Cut(func(from, to string) bool {
		_, sender := gone.Load(from)
		_, receiver := gone.Load(to)
		return sender || receiver
	})
	cuts := []*cut{first, {step: first.step, seed: first.seed}, {step: first.step, seed: first.seed}}
	for i, p := range c.peers {
		cuts[i].gone = func() { gone.Store(p.id, true) }
		cuts[i].of(p.disk)
		c.start(p)
	}
	for i, p := range c.peers {
		c.stop(p)
		if p.disk.Observe(nil); cuts[i].left != nil {
			p.disk = cuts[i].left
		}
	}
	c.net.Heal()
}
