package node

import (
	"fmt"
	"path"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/datadir"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

func TestOtherGroupsSpillWhileOneAwaitsRepair(t *testing.T) {
	var refuse atomic.Bool
	refuse.Store(true)
	onTrio(t, withRefusablePipes(&refuse), func(t *testing.T, c *trio) {
		damaged, leader, name := c.peers[0], c.peers[1], numbered(0)
		writeIdle(t, leader.Node)
		awaitRepair(t, c, damaged, leader, name)
		time.Sleep(2 * time.Minute) // the pauses between attempts are at their longest
		other := (leader.group(name).ID + 1) % 4
		for round := range 5 {
			for i := range 10 {
				mustCreate(t, leader.Node, creation(inGroup(leader.Node, other, fmt.Sprint("s", round, "-", i, "-")), octets))
			}
			settled()
			if load := damaged.cacheLoad(other); load > 1 {
				t.Errorf("round %d: an intact group takes %.1f times the cache", round, load)
			}
		}
		refuse.Store(false)
		time.Sleep(2 * time.Minute)
	})
}

func (n *Node) cacheLoad(group uint32) (load float64) {
	n.groups.Get(group).View(func(m *stream.Machine) { load = n.indexer.cache.Load(m) })
	return load
}

func TestTablesOfEarlierStartsAreDeletedAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		n := open(t, small(t, disk, RaftWAL))
		writeIdle(t, n)
		compactAll(t, n)
		closeNode(t, n)
		unused := path.Join(datadir.IndexPath("data"), "00000000ffffffff"+path.Ext(tablesIn(t, disk)[0]))
		if err := vfs.ReplaceFile(disk, unused, []byte("unfinished")); err != nil {
			t.Fatal(err)
		}
		disk.Inject(faultfs.Rule{Op: faultfs.OpRemove, Match: unused, Nth: 1, Err: syscall.EIO})
		n = open(t, small(t, disk, RaftWAL))
		defer closeNode(t, n)
		settled()
		if _, err := disk.Stat(unused); err == nil || disk.Faults() != 1 {
			t.Errorf("the table is there after %d failures", disk.Faults())
		}
	})
}
