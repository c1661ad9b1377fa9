package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"ursula/control/membership/rollback"
	"ursula/core/storage/vfs/faultfs"
)

// Members remember what a data directory has acknowledged. One that has dropped a replica is still the newest, also when it
// has opened another; an older copy is none.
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
		judge := func(p *peer, acknowledged LogEnd) error {
			t.Helper()
			m.stop(p)
			m.start(p)
			converted := make([]rollback.LogEnd, len(ends[p.id]))
			for i, end := range ends[p.id] {
				converted[i] = rollback.LogEnd(end)
			}
			return rollback.Judge(map[uint32]rollback.LogEnd{group: rollback.LogEnd(acknowledged)}, converted)
		}
		earlier := d.disk.KillClone()
		acknowledged := b.Host().Replica(group).LogEnd()
		m.move(group, b.id, d.id)
		if err := judge(b, acknowledged); err != nil {
			t.Errorf("without the replica: %v", err)
		}
		if err := b.Host().Open(group); err != nil {
			t.Fatal(err)
		}
		if err := judge(b, acknowledged); err != nil {
			t.Errorf("with an empty replica: %v", err)
		}
		acknowledged = d.Host().Replica(group).LogEnd()
		m.setBack(d, earlier)
		if err := judge(d, acknowledged); !errors.Is(err, rollback.ErrOldCopy) {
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
