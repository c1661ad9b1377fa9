package node

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/fork"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// A fork is whole whichever node completes it and whichever nodes lead the two groups: it
// has its reference when it is there, so the source's end does not touch it, and
// gives it back with its own end.
func TestForksAreDrivenOnAnyNode(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		n := c.peers[0].Node
		source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
		for i := range 9 {
			c.move(source, c.peers[i%3])
			c.move(fork, c.peers[i/3])
			for _, driver := range c.peers {
				mustCreate(t, driver.Node, creation(source, octets))
				mustAppend(t, driver.Node, addition(source, octets, []byte("inherited")))
				mustCreate(t, driver.Node, forking(driver.Node, fork, source, stream.CurrentTail, 0))
				mustDelete(t, driver.Node, source)
				if _, err := driver.Head(t.Context(), source); !errors.Is(err, stream.ErrGone) {
					t.Errorf("driven on %s: the source is not held by its fork: %v", driver.id, err)
				}
				c.wantContent(fork, "inherited")
				mustDelete(t, driver.Node, fork)
				settled()
			}
		}
		c.wantEmpty()
	})
}

// A fork that no node could pass to another one is refused before its source's snapshot is read. In
// a group it would wait for ever.
func TestAForkIsNotTooLargeForOtherNodes(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		source := stream.Info{Name: "v1/source", First: 1, Snapshot: &stream.Published{At: 1, Size: fork.MaxBytes}}
		create := stream.Command{Op: stream.OpCreate, Name: "v1/fork", Data: []byte("x"), Fork: &stream.Fork{}}
		if _, err := c.peers[0].writer.resolver.InheritSnapshot(t.Context(), &create, &source); !errors.Is(err, stream.ErrForkSize) {
			t.Error(err)
		}
	})
}

// A fork takes several commands, and the leader may change between any two of them.
func TestAForkWaitsForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, step := range []stream.Op{stream.OpRetain, stream.OpActivate} {
			election := &interruption{op: step, err: group.ErrNoLeader}
			n := openInterrupted(t, election)
			source, fork := inGroup(n, 0, "source"), inGroup(n, 1, "fork")
			mustCreate(t, n, creation(source, octets))
			election.hold.Store(true)
			election.armed.Store(true)
			time.AfterFunc(3*time.Second, func() { election.armed.Store(false) })
			mustCreate(t, n, forking(n, fork, source, stream.CurrentTail, 0))

			election.armed.Store(true)
			if _, err := n.Create(t.Context(), forking(n, inGroup(n, 1, "late"), source, stream.CurrentTail, 0)); !errors.Is(err, group.ErrNoLeader) {
				t.Errorf("without any leader: %v", err)
			}
			closeNode(t, n)
		}
	})
}
