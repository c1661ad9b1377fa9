package group_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// idleGroup is a replica whose streams each have a flushed byte, and are in the index. It is its
// own observer and store of tables.
type idleGroup struct {
	*group.Replica
	stream.Tables
	t      *testing.T
	ranges []stream.FlushedRange

	onGet, onScan func() // called before each read of a table
	underLock     int    // lookups that no fetch has made
}

func (*idleGroup) Applied([]stream.Event, int64) {}
func (*idleGroup) Restored(int64)                {}
func (*idleGroup) Led(bool)                      {}

func (g *idleGroup) Write(rows int, fill func(add func(key, value []byte) error) error) (stream.Table, error) {
	t, err := g.Tables.Write(rows, fill)
	return watchedTable{t, g}, err
}

type watchedTable struct {
	stream.Table
	group *idleGroup
}

func (t watchedTable) Get(key []byte) ([]byte, bool, error) {
	t.group.onGet()
	return t.Table.Get(key)
}

func (t watchedTable) Scan(from, to []byte) stream.Cursor {
	t.group.onScan()
	return t.Table.Scan(from, to)
}

func newIdleGroup(t *testing.T, streams int) *idleGroup {
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	t.Cleanup(func() { tables.Close() })
	g := &idleGroup{Tables: tables, t: t, onGet: func() {}, onScan: func() {}}
	g.Replica = group.NewReplica(0, slot.Share{Groups: 1, Parts: 1}, g)
	g.UseCache(group.NewCache(&stream.Index{Tables: g, Batch: 100, Unfetched: func(stream.Name) { g.underLock++ }}, 100))
	for i := range streams {
		c := creation(stream.Name(fmt.Sprintf("v1/s%04d", i)))
		c.Data = []byte("x")
		results, err := g.ApplyEntry(0, 0, entry(c), nil)
		if err != nil || results[0].Err != nil {
			t.Fatal(err, results)
		}
		g.ranges = append(g.ranges, stream.FlushedRange{Name: c.Name, ID: results[0].Info.ID, To: 1})
	}
	g.moveTo(1)
	g.spill()
	return g
}

// moveTo applies a flush or compaction of all streams.
func (g *idleGroup) moveTo(object uint64) {
	apply(g.t, g.Replica, stream.Command{Op: stream.OpFlush, Flush: &stream.Flush{Object: object, Size: int64(len(g.ranges)), Ranges: g.ranges}})
}

func (g *idleGroup) spill() {
	if err := g.Spill(stream.SpillOptions{}); err != nil {
		g.t.Error(err)
	}
}

func TestAChangeOfTheIndexDuringAnEntryCausesNoLookupUnderTheLock(t *testing.T) {
	merge := func(g *idleGroup) {
		var p *stream.Merge
		g.Maintain(func(m *stream.Machine) { p = m.BeginMerge(stream.SpillOptions{Rewrite: true}) })
		if err := p.Write(g.t.Context()); err != nil {
			g.t.Error(err)
		}
		g.BetweenEntries(func(m *stream.Machine) { m.EndMerge(p) })
	}
	for name, change := range map[string]func(*idleGroup){"spill": (*idleGroup).spill, "merge": merge} {
		synctest.Test(t, func(t *testing.T) {
			g := newIdleGroup(t, 50)
			if err := g.Fetch(g.ranges[0].Name); err != nil { // this one is cached at first
				t.Fatal(err)
			}
			var changed sync.WaitGroup
			g.onGet = func() {
				g.onGet = func() {}
				changed.Go(func() { change(g) })
				synctest.Wait()
				g.View(func(*stream.Machine) {}) // a deadlock if readers had to wait too
			}
			g.moveTo(2)
			changed.Wait()
			if g.underLock > 0 {
				t.Errorf("%s: %d streams were looked up under the write lock", name, g.underLock)
			}
		})
	}
}

func TestAnUnpreparedSplitScansTheIndexOnceAndWithoutTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, scans := newIdleGroup(t, 50), 0
		g.onScan = func() {
			scans++
			g.View(func(*stream.Machine) {}) // a deadlock under the write lock
		}
		apply(t, g.Replica, stream.Command{Op: stream.OpSplit, Group: 1})
		if kept, _ := g.Streams(); scans != 1 || kept == 0 || kept == 50 {
			t.Errorf("%d scans of the table, and %d of 50 streams are kept", scans, kept)
		}
	})
}

func TestAStreamThatManyCommandsNameIsLookedUpOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, lookups := newIdleGroup(t, 2), 0
		g.onGet = func() { lookups++ }
		batch := stream.BeginBatch(nil)
		for i := range 100 {
			batch = stream.AppendToBatch(batch, &stream.Command{Op: stream.OpTouch, Name: g.ranges[i%2].Name})
		}
		if _, err := g.ApplyEntry(0, 0, batch, nil); err != nil || lookups != 2 {
			t.Errorf("%d lookups for 2 streams, with the error %v", lookups, err)
		}
	})
}

func TestLookupsAreConcurrentOnlyIfManyWaitForTheDisk(t *testing.T) {
	for _, c := range []struct {
		streams int
		lookup  time.Duration
		atOnce  int
	}{
		{257, time.Millisecond, 16},
		{257, 20 * time.Microsecond, 1},
		{4, time.Millisecond, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newIdleGroup(t, c.streams)
			var mu sync.Mutex
			var lookups, running, most int
			g.onGet = func() {
				mu.Lock()
				lookups, running = lookups+1, running+1
				most = max(most, running)
				mu.Unlock()
				time.Sleep(c.lookup)
				mu.Lock()
				running--
				mu.Unlock()
			}
			g.moveTo(2)
			if most != c.atOnce || lookups != c.streams || g.underLock > 0 {
				t.Errorf("%+v: %d lookups, %d at once, %d under the lock", c, lookups, most, g.underLock)
			}
		})
	}
}

func TestClosingAFenceScansTheIndexOnceAndWithoutTheLock(t *testing.T) {
	for name, c := range map[string]struct {
		now  int64
		want error
	}{
		"a visible stream follows the tombstones": {0, stream.ErrBucketNotEmpty},
		"an expired stream follows them":          {1e6, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, scans := newIdleGroup(t, 1), 0
			apply(t, g.Replica, stream.Command{Op: stream.OpBucket, Bucket: "docs", Fence: stream.FenceOpen, BucketEpoch: 1})
			for i := range 50 {
				deleted := stream.Name(fmt.Sprintf("docs/%d", i))
				apply(t, g.Replica, creation(deleted))
				apply(t, g.Replica, stream.Command{Op: stream.OpDelete, Name: deleted})
			}
			apply(t, g.Replica, stream.Command{Op: stream.OpCreate, Name: "docs/z", Expiry: stream.Expiry{TTL: 1}})
			if err := g.Spill(stream.SpillOptions{Rewrite: true}); err != nil {
				t.Fatal(err)
			}
			g.onScan = func() {
				scans++
				g.Maintain(func(*stream.Machine) {}) // a deadlock under either lock
			}
			closing := stream.Command{Op: stream.OpBucket, Now: c.now, Bucket: "docs", Fence: stream.FenceClosed, BucketEpoch: 2}
			results, err := g.ApplyEntry(0, 0, stream.AppendToBatch(stream.BeginBatch(nil), &closing), nil)
			if err != nil || !errors.Is(results[0].Err, c.want) || scans != 1 {
				t.Errorf("%s: %+v with the error %v, after %d scans", name, results, err, scans)
			}
		})
	}
}
