package replica_test

import (
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/node/replica"
	"ursula/core/replication/group"
	"ursula/core/storage/index"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

const idleName = "v1/idle"

// indexedGroup is a group with an index. It is its own observer and store of tables.
type indexedGroup struct {
	stream.Tables
	unobserved
	t       *testing.T
	replica *group.Replica
	group   *replica.Group

	onFetch   func() // called before each lookup without the lock
	underLock int    // the other lookups
}

func (*indexedGroup) Applied([]stream.Event, int64) {}

func (g *indexedGroup) Write(rows int, fill func(add func(key, value []byte) error) error) (stream.Table, error) {
	t, err := g.Tables.Write(rows, fill)
	return watchedTable{t, g}, err
}

type watchedTable struct {
	stream.Table
	group *indexedGroup
}

func (t watchedTable) Get(key []byte) ([]byte, bool, error) {
	if t.group.underLock == 0 {
		t.group.onFetch()
	}
	return t.Table.Get(key)
}

// newIndexedGroup returns a group whose cache has the stream idleName.
func newIndexedGroup(t *testing.T) *indexedGroup {
	tables := index.New(index.Options{FS: faultfs.New(), Dir: "index"})
	t.Cleanup(func() { tables.Close() })
	g := &indexedGroup{Tables: tables, t: t, onFetch: func() {}}
	g.replica = group.NewReplica(0, slot.All(), g)
	g.replica.UseCache(group.NewCache(&stream.Index{Tables: g, Batch: 100, Unfetched: func(stream.Name) { g.underLock++ }}, 100))
	create := stream.Command{Op: stream.OpCreate, Name: idleName, Expiry: stream.Forever()}
	if _, err := g.replica.ApplyEntry(0, 0, stream.AppendToBatch(stream.BeginBatch(nil), &create), nil); err != nil {
		t.Fatal(err)
	}
	g.group = replica.NewSet(replica.Options{}).NewGroup(0)
	g.group.Engine = leader{replica: g.replica}
	return g
}

func (g *indexedGroup) spill() {
	if err := g.replica.Spill(stream.SpillOptions{}); err != nil {
		g.t.Error(err)
	}
}

func (g *indexedGroup) mustView() {
	views := 0
	err := g.group.ViewStream(idleName, func(m *stream.Machine) {
		views++
		if _, err := m.Stat(idleName, 0); err != nil {
			g.t.Error(err)
		}
	})
	if err != nil || views != 1 {
		g.t.Errorf("%d views, with the error %v", views, err)
	}
}

func TestViewStreamAnswersAlthoughSpillsDiscardItsLookups(t *testing.T) {
	for _, c := range []struct{ spills, fetches, underLock int }{
		{0, 1, 0},
		{8, 9, 0},
		{1000, 10, 1}, // each lookup takes a second
	} {
		synctest.Test(t, func(t *testing.T) {
			g, fetches := newIndexedGroup(t), 0
			g.spill()
			g.onFetch = func() {
				time.Sleep(time.Second)
				fetches++
				if fetches <= c.spills {
					g.spill()
				}
			}
			g.mustView()
			if fetches != c.fetches || g.underLock != c.underLock {
				t.Errorf("%+v: %d lookups without the lock, and %d under it", c, fetches, g.underLock)
			}
		})
	}
}

// The replica's first spill may end after it has been closed, while a request still uses it.
func TestViewStreamLoadsFromTheFirstTableOfAClosedReplica(t *testing.T) {
	g := newIndexedGroup(t)
	g.replica.LeaveCache()
	g.spill()
	g.mustView()
	if g.underLock > 0 {
		t.Errorf("%d lookups under the lock", g.underLock)
	}
}
