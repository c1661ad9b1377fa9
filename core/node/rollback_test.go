package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership/rollback"
	"ursula/core/storage/vfs/faultfs"
)

// Members remember what a data directory has acknowledged. One that has dropped a replica is still
// the newest, also when it has opened another; an older copy is none.
func TestADirectoryThatDroppedAReplicaIsNoOldCopy(t *testing.T) {
	ends := make(map[string][]LogEnd)
	remember := func(c *trio) {
		c.tune = func(o *Options) {
			self := o.Directory.Identity().NodeID
			o.Cluster.Check = func(_ context.Context, e []LogEnd) error {
				ends[self] = e
				return nil
			}
		}
	}
	onMoving(t, remember, func(t *testing.T, m *moving) {
		const group = 0
		b, d := m.peers[1], m.peers[3]
		name := inGroup(b.Node, group, "s")
		mustCreate(t, b.Node, creation(name, octets))
		validate := func(p *peer, acknowledged LogEnd) error {
			t.Helper()
			m.stop(p)
			m.start(p)
			converted := make([]rollback.LogEnd, len(ends[p.id]))
			for i, end := range ends[p.id] {
				converted[i] = rollback.LogEnd(end)
			}
			return rollback.Validate(map[uint32]rollback.LogEnd{group: rollback.LogEnd(acknowledged)}, converted)
		}
		earlier := d.disk.KillClone()
		acknowledged := b.Host().Replica(group).LogEnd()
		m.move(group, b.id, d.id)
		if err := validate(b, acknowledged); err != nil {
			t.Errorf("without the replica: %v", err)
		}
		if err := b.Host().Open(group); err != nil {
			t.Fatal(err)
		}
		if err := validate(b, acknowledged); err != nil {
			t.Errorf("with an empty replica: %v", err)
		}
		acknowledged = d.Host().Replica(group).LogEnd()
		m.setBack(d, earlier)
		if err := validate(d, acknowledged); !errors.Is(err, rollback.ErrRolledBack) {
			t.Errorf("a copy from before the replica: %v", err)
		}
	})
}

// setBack puts an older copy in place of a node's disk.
func (m *moving) setBack(p *peer, to *faultfs.FS) {
	m.stop(p)
	p.disk = to
	m.start(p)
	time.Sleep(time.Second)
}

// validateLogs makes a peer's starts compare its logs with what it is known to have acknowledged,
// by group.
func (c *trio) validateLogs(p *peer, acknowledged map[uint32]rollback.LogEnd) {
	c.tune = func(o *Options) {
		if o.Directory.Identity().NodeID != p.id {
			return
		}
		o.Cluster.Check = func(_ context.Context, ends []LogEnd) error {
			converted := make([]rollback.LogEnd, len(ends))
			for i, end := range ends {
				converted[i] = rollback.LogEnd(end)
			}
			return rollback.Validate(acknowledged, converted)
		}
	}
}

// A copy that was taken while an initial member waited for its peers has the member's id. It would
// bootstrap its groups again, and vote without the entries that it has acknowledged since.
func TestACopyFromBeforeTheFirstStartIsAnOldCopy(t *testing.T) {
	var waiting *faultfs.FS
	copyDisk := func(c *trio) {
		c.tune = func(o *Options) {
			if b := c.peers[1]; o.Directory.Identity().NodeID == b.id {
				waiting = b.disk.KillClone()
			}
		}
	}
	onTrio(t, copyDisk, func(t *testing.T, c *trio) {
		b := c.peers[1]
		mustCreate(t, b.Node, creation(inGroup(b.Node, 0, "s"), octets))
		c.validateLogs(b, map[uint32]rollback.LogEnd{0: rollback.LogEnd(b.Host().Replica(0).LogEnd())})
		c.stop(b)
		current := b.disk
		b.disk = waiting
		n, err := Open(t.Context(), c.options(b))
		if err == nil {
			closeNode(t, n)
		}
		if !errors.Is(err, rollback.ErrRolledBack) {
			t.Errorf("start on the copy: %v, want %v", err, rollback.ErrRolledBack)
		}
		b.disk = current
		c.start(b)
	})
}

// An initial member that starts late acknowledges entries as soon as a group is open, while its
// first start goes on.
func TestAPowerFailureInTheFirstStartLosesNothingAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.close()
		late := c.peers[2]
		c.start(c.peers[0])
		c.start(c.peers[1])
		c.ready()
		var left []*faultfs.FS
		var once sync.Once
		c.tune = func(o *Options) {
			o.Starting = func(step string) {
				if !strings.HasPrefix(step, fmt.Sprintf("opening the groups: %d of", o.Groups)) {
					return
				}
				once.Do(func() {
					time.Sleep(time.Minute) // the leaders fill its logs
					for seed := range uint64(8) {
						left = append(left, late.disk.CrashClone(rand.New(rand.NewPCG(seed, 0))))
					}
				})
			}
		}
		c.start(late)
		if len(left) == 0 {
			t.Fatal("the start was not interrupted")
		}
		const firstOfALeader = 2 // the index after the initial configuration
		c.validateLogs(late, map[uint32]rollback.LogEnd{0: {Term: late.Host().Replica(0).LogEnd().Term, Index: firstOfALeader}})
		for _, disk := range left {
			c.stop(late)
			late.disk = disk
			c.start(late)
		}
	})
}
