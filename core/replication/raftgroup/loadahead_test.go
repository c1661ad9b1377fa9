package raftgroup_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/feature"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// slowTables is a disk on which each lookup takes a while. It counts the lookups, and the rounds in
// which they happen: those that begin at the same time are one round.
type slowTables struct {
	stream.Tables

	mu            sync.Mutex
	rounds        map[time.Time]bool
	lookups       int
	running, most int
}

type slowTable struct {
	stream.Table
	disk *slowTables
}

func (d *slowTables) Write(rows int, fill func(add func(key, value []byte) error) error) (stream.Table, error) {
	t, err := d.Tables.Write(rows, fill)
	return slowTable{t, d}, err
}

func (t slowTable) Get(key []byte) ([]byte, bool, error) {
	d := t.disk
	d.mu.Lock()
	d.rounds[time.Now()] = true
	d.lookups, d.running = d.lookups+1, d.running+1
	d.most = max(d.most, d.running)
	d.mu.Unlock()
	time.Sleep(100 * time.Millisecond)
	d.mu.Lock()
	d.running--
	d.mu.Unlock()
	return t.Table.Get(key)
}

func TestAFollowerLooksUpTheStreamsOfSeveralEntriesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams = 200
		name := func(i int) stream.Name { return stream.Name(fmt.Sprintf("v1/idle-%d", i)) }
		tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
		defer tables.Close()
		c := enginetest.NewCluster(t, "a")
		defer time.Sleep(time.Minute)
		defer c.Close()
		c.Create()
		leader := c.Node("a")
		enginetest.Propose(t, leader, stream.Command{Op: stream.OpUpgrade, FeatureVersion: uint64(feature.Index)})
		for i := range streams {
			enginetest.Propose(t, leader, stream.Command{Op: stream.OpCreate, Name: name(i), Expiry: stream.Forever()})
		}
		c.Admit("b")
		c.Admit("c")
		c.Stop("b")
		disk := &slowTables{Tables: tables, rounds: make(map[time.Time]bool)}
		unfetched := func(name stream.Name) { t.Errorf("%s is looked up under the lock", name) }
		c.Nodes["b"].Options.Cache = group.NewCache(&stream.Index{Tables: disk, Batch: streams, Unfetched: unfetched}, streams)
		follower := c.Restart("b")
		time.Sleep(time.Minute)
		if err := follower.Replica().Spill(stream.SpillOptions{}); err != nil {
			t.Fatal(err)
		}

		for i := range streams {
			enginetest.Propose(t, leader, *enginetest.Appended(name(i), "x"))
		}
		time.Sleep(time.Minute)
		if follower.Applied() != leader.Applied() {
			t.Fatalf("the follower has applied %d entries of %d", follower.Applied(), leader.Applied())
		}
		disk.mu.Lock()
		defer disk.mu.Unlock()
		t.Logf("%d lookups in %d rounds, at most %d at once", disk.lookups, len(disk.rounds), disk.most)
		if disk.lookups != streams || disk.most > 16 || len(disk.rounds) > streams/5 {
			t.Error("want one lookup for each stream, at most 16 at once, and at least 5 in a round on average")
		}
	})
}
