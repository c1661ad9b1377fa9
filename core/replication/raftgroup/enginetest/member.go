package enginetest

import (
	"math/rand/v2"
	"testing"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/vfs/faultfs"
)

// Member is a node with a disk.
type Member struct {
	FS   *faultfs.FS
	Disk Disk
}

// OpenOnDisks starts a group whose voters each have a simulated disk.
func OpenOnDisks(t *testing.T, ids ...string) (*Cluster, map[string]*Member) {
	c := &Cluster{T: t, Net: rafttest.New(2), InitialVoters: ids, Trailing: 8, Nodes: make(map[string]*Voter)}
	members := make(map[string]*Member)
	for _, id := range ids {
		members[id] = &Member{FS: faultfs.New()}
		members[id].Open(c, id)
	}
	return c, members
}

// Open starts the node from its disk.
func (m *Member) Open(c *Cluster, id string) {
	m.Disk = OpenDisk(c.T, m.FS)
	v := &Voter{ID: id, watching: &Watcher{}, Options: m.Disk.Options(&grouptest.Recorder{})}
	v.Options.Bootstrap = c.InitialVoters
	c.Open(v)
}

// Crash cuts a node's power. What it still does reaches nobody, and then not its
// disk either: in this order, for it must not promise what the disk has not.
func (m *Member) Crash(c *Cluster, id string, rng *rand.Rand) {
	c.Net.Isolate(id)
	after := m.FS.CrashClone(rng)
	c.Stop(id)
	m.Disk.Close(c.T)
	c.Net.Heal()
	m.FS = after
}
