package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

const idleStreams = 200

// writeIdle creates streams, and waits until they are flushed and spilled.
func writeIdle(t *testing.T, n *Node) {
	t.Helper()
	for i := range idleStreams {
		c := creation(numbered(i), octets)
		c.Data = filler(i, 1000)
		mustCreate(t, n, c)
	}
	time.Sleep(time.Minute)
	synctest.Wait()
}

func checkIdle(t *testing.T, n *Node) {
	t.Helper()
	for i := range idleStreams {
		wantContent(t, n, numbered(i), string(filler(i, 1000)))
	}
}

func tablesIn(t *testing.T, disk *faultfs.FS) (files []string) {
	t.Helper()
	dir := datadir.IndexPath("data")
	names, err := disk.List(dir)
	if err != nil || len(names) == 0 {
		t.Fatalf("the index has %d files: %v", len(names), err)
	}
	for _, name := range names {
		files = append(files, path.Join(dir, name))
	}
	return files
}

// damageIndex flips a bit in the first block of each table.
func damageIndex(t *testing.T, disk *faultfs.FS) {
	t.Helper()
	for _, file := range tablesIn(t, disk) {
		if err := disk.FlipBit(file, 20, 1); err != nil {
			t.Fatal(err)
		}
	}
}

func compactAll(t *testing.T, n *Node) {
	t.Helper()
	for _, g := range n.groups.All() {
		if err := g.Engine.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestIdleStreamsLeaveMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t, faultfs.New()), faultfs.New()
		n := open(t, s.in(small(t, disk, RaftWAL)))
		writeIdle(t, n)
		checkIdle(t, n)
		settled()
		if stats := n.Stats(); stats.Streams != idleStreams || stats.Cached > 3 || stats.Index.Bytes == 0 {
			t.Errorf("%+v", stats)
		}
		disk = disk.CrashClone(rand.New(rand.NewPCG(1, 0)))
		closeNode(t, n)

		n = open(t, s.in(small(t, disk, RaftWAL)))
		defer closeNode(t, n)
		checkIdle(t, n)
	})
}

// The flush is of no term, so it is never applied, and only Commit can have loaded its streams.
func TestACommitLoadsItsStreamsBeforeItProposes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newShared(t, faultfs.New()).in(small(t, faultfs.New(), RaftWAL))
		o.Groups = 1
		n := open(t, o)
		defer closeNode(t, n)
		writeIdle(t, n)
		n.indexer.spilling.Lock() // a spill would unload them again
		defer n.indexer.spilling.Unlock()

		c, flush := n.store.all()[0], stream.Flush{}
		for i := range idleStreams {
			flush.Ranges = append(flush.Ranges, stream.FlushedRange{Name: numbered(i)})
		}
		loaded := func() bool {
			f := c.g.Engine.Replica().BeginFlushFetch(&flush)
			if f != nil {
				f.Release()
			}
			return f == nil
		}
		if loaded() {
			t.Fatal("the idle streams are in memory")
		}
		if err := c.Commit(t.Context(), flush); !errors.Is(err, errOutdated) {
			t.Fatalf("the commit returned %v", err)
		}
		if !loaded() {
			t.Error("applying the flush would have to read the index")
		}
	})
}

func TestACommitKeepsItsEntriesUnlessTheyOverfillTheCache(t *testing.T) {
	const loaded = 24
	for limit, kept := range map[int]int{loaded * 3 / 4: loaded, loaded / 2: 0} {
		synctest.Test(t, func(t *testing.T) {
			disk := faultfs.New()
			o := newShared(t, faultfs.New()).in(small(t, disk, RaftWAL))
			o.CacheStreams = limit
			n := open(t, o)
			defer closeNode(t, n)
			writeIdle(t, n)
			spillAll(t, n)
			names := make(map[uint32][]stream.Name)
			for i := range idleStreams {
				id := n.group(numbered(i)).ID
				names[id] = append(names[id], numbered(i))
			}

			c := n.store.get(0)
			flush := stream.Flush{Object: c.NextObject()}
			for _, name := range names[0][:loaded] {
				flush.Ranges = append(flush.Ranges, stream.FlushedRange{Name: name})
			}
			resume, committed := make(chan struct{}), make(chan error)
			disk.Observe(func(_ faultfs.Op, name string) {
				if !strings.HasPrefix(name, datadir.IndexPath("data")) {
					<-resume
				}
			})
			go func() { committed <- c.Commit(t.Context(), flush) }()
			settled()
			for _, name := range names[1][:loaded-1] { // a lighter group overfills the cache
				if err := n.group(name).Fetch(name); err != nil {
					t.Error(err)
				}
			}
			settled()
			var own int
			c.g.View(func(m *stream.Machine) { own, _ = m.Cached() })
			if all := int(n.Stats().Cached); own != kept || all > max(kept, limit) {
				t.Errorf("limit %d: %d entries are cached, %d of them the commit's", limit, all, own)
			}
			close(resume)
			if err := <-committed; err != nil {
				t.Error(err)
			}
			settled()
			if all := int(n.Stats().Cached); all > limit {
				t.Errorf("limit %d: %d entries are cached after the commit", limit, all)
			}
		})
	}
}

func TestIdleStreamsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, small(t, faultfs.New(), RaftWAL))
		defer closeNode(t, n)
		for i := range idleStreams {
			c := creation(numbered(i), octets)
			c.Expiry.TTL = int64(60 + i)
			mustCreate(t, n, c)
		}
		settled()
		if stats := n.Stats(); stats.Streams != idleStreams || stats.Cached > 3 {
			t.Fatalf("%+v", stats)
		}
		time.Sleep(6 * time.Minute)
		wantEmpty(t, n)
	})
}

func TestIdleStreamsNeedNoObjectStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultfs.New()
		n := open(t, newShared(t, bucket).in(small(t, faultfs.New(), RaftWAL)))
		defer closeNode(t, n)
		writeIdle(t, n)
		for _, op := range []faultfs.Op{faultfs.OpOpen, faultfs.OpRead, faultfs.OpCreate} {
			bucket.Inject(faultfs.Rule{Op: op, Err: errors.New("down")})
		}
		mustCreate(t, n, creation("v1/new", octets))
		if r := mustAppend(t, n, addition(numbered(5), octets, []byte("more"))); r.Next.Position != 1004 {
			t.Errorf("the append ends at %d", r.Next.Position)
		}
	})
}

func TestANewTermContinuesTheManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t, faultfs.New()), faultfs.New()
		rowsOfLastTable := func() (rows int, root *manifest.Root) {
			root, err := manifest.ReadRoot(t.Context(), s, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, err := range manifest.Rows(t.Context(), s, 0, root.Tables[len(root.Tables)-1:]) {
				if rows++; err != nil {
					t.Fatal(err)
				}
			}
			return rows, root
		}
		n := open(t, s.in(small(t, disk, RaftWAL)))
		writeIdle(t, n)
		// A term's first table has the streams that were flushed after the cut of the last root,
		// which may be all of them. One more checkpoint puts the cut behind those flushes.
		mustAppend(t, n, addition(inGroup(n, 0, ""), octets, []byte("some")))
		time.Sleep(time.Minute)
		_, before := rowsOfLastTable()
		mustAppend(t, n, addition(inGroup(n, 0, ""), octets, []byte("more")))
		closeNode(t, n) // without a checkpoint

		n = open(t, s.in(small(t, disk, RaftWAL)))
		defer closeNode(t, n)
		time.Sleep(time.Minute)
		rows, after := rowsOfLastTable()
		if after.Term <= before.Term || !reflect.DeepEqual(after.Tables[0], before.Tables[0]) || len(after.Tables) < 2 || rows != 1 {
			t.Errorf("term %d has %d tables, the last with %d rows; term %d had %d tables and %d streams",
				after.Term, len(after.Tables), rows, before.Term, len(before.Tables), before.Streams)
		}
	})
}

// The parent and the child of a split begin with the same tables, and neither keeps them.
func TestAScrubRewritesTheIndex(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		writeIdle(t, c.peers[0].Node)
		c.split(0, false)
		time.Sleep(time.Minute)
		for _, p := range c.peers {
			before := tablesIn(t, p.disk)
			if err := NewScrubber(p.Node).Journal(t.Context()); err != nil {
				t.Fatal(err)
			}
			if after := tablesIn(t, p.disk); slices.ContainsFunc(after, func(file string) bool { return slices.Contains(before, file) }) {
				t.Errorf("the index had %q, and has %q", before, after)
			}
			checkIdle(t, p.Node)
		}
	})
}

// Tables that a stored snapshot names stay when the running state has merged them away.
func TestASnapshotKeepsItsTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		for range 2 {
			o := small(t, disk, RaftWAL)
			o.JournalBytes = 1 << 30
			n := open(t, o)
			if n.Stats().Streams == 0 {
				writeIdle(t, n)
				compactAll(t, n)
			}
			for _, g := range n.groups.All() {
				if err := n.indexer.rewrite(t.Context(), g); err != nil {
					t.Fatal(err)
				}
			}
			runtime.GC()
			if err := n.indexer.tables.Clean(); err != nil {
				t.Fatal(err)
			}
			closeNode(t, n)
		}
		n := open(t, small(t, disk, RaftWAL))
		defer closeNode(t, n)
		checkIdle(t, n)
	})
}

// The test keeps every table reachable, so that only releasing it can delete it.
func TestReplacedTablesAreDeletedWithoutTheCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t, faultfs.New()), faultfs.New()
		n := open(t, s.in(small(t, disk, RaftWAL)))
		defer closeNode(t, n)
		inUse := func() (tables []stream.Table) {
			for _, g := range n.groups.All() {
				g.View(func(m *stream.Machine) {
					m.EachTable(func(table stream.Table, _ int) { tables = append(tables, table) })
				})
			}
			return tables
		}
		writeIdle(t, n)
		var seen []stream.Table
		for i := range idleStreams {
			mustAppend(t, n, addition(numbered(i), octets, []byte("!")))
			wantContent(t, n, numbered(i), string(filler(i, 1000))+"!")
			time.Sleep(time.Second)
			seen = append(seen, inUse()...)
		}
		NewScrubber(n).Objects()
		time.Sleep(time.Minute)
		for range 2 { // the second snapshot has the id of the first
			seen = append(seen, inUse()...)
			for _, g := range n.groups.All() {
				if err := errors.Join(n.indexer.rewrite(t.Context(), g), g.Raft.Save(t.Context())); err != nil {
					t.Fatal(err)
				}
			}
		}
		settled()
		if files, want := tablesIn(t, disk), len(inUse()); len(files) != want || n.IndexTables() > want {
			t.Errorf("%d files, %d of them open, for %d tables", len(files), n.IndexTables(), want)
		}
		runtime.KeepAlive(seen)
	})
}

func TestADamagedIndexIsRepairedFromTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, disk := newShared(t, faultfs.New()), faultfs.New()
		n := open(t, s.in(small(t, disk, RaftWAL)))
		writeIdle(t, n)
		shutDown(t, n)
		damageIndex(t, disk)

		n = open(t, s.in(small(t, disk, RaftWAL)))
		defer closeNode(t, n)
		for i := range idleStreams {
			mustAppend(t, n, addition(numbered(i), octets, []byte("!")))
			wantContent(t, n, numbered(i), string(filler(i, 1000))+"!")
		}
		if repairs := n.Stats().Repairs; repairs != 4 {
			t.Errorf("%d repairs", repairs)
		}
	})
}

// hookedStore calls a function before each Read.
type hookedStore struct {
	shared
	hook func()
}

func (s hookedStore) Read(ctx context.Context, key string, limit int64) ([]byte, objstore.Version, error) {
	s.hook()
	return s.shared.Read(ctx, key, limit)
}

func TestASpillThatEndsDuringARepairDoesNotFailIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pending atomic.Pointer[func()]
		s := hookedStore{newShared(t, faultfs.New()), func() {
			if end := pending.Swap(nil); end != nil {
				(*end)()
			}
		}}
		o := s.in(small(t, faultfs.New(), RaftWAL))
		o.Groups, o.Objects = 1, func() (Objects, error) { return s, nil }
		n := open(t, o)
		defer closeNode(t, n)
		writeIdle(t, n)

		n.indexer.spilling.Lock()
		mustCreate(t, n, creation("v1/empty", octets))
		settled()
		r, older := n.groups.All()[0].Engine.Replica(), n.indexer.tables.IDs()
		var spill *stream.Spill
		r.Maintain(func(m *stream.Machine) { spill = m.BeginSpill(stream.SpillOptions{}) })
		if err := spill.Write(); err != nil {
			t.Fatal(err)
		}
		ended := false
		pending.Store(new(func() {
			defer n.indexer.spilling.Unlock()
			r.Maintain(func(m *stream.Machine) { ended = m.EndSpill(spill) })
		}))
		for _, id := range older {
			_ = n.indexer.tables.Open(id, 0).Fail(errors.New("damage"))
		}
		// The indexer may be waiting to spill.
		_ = n.indexer.proposeNoop(t.Context(), n.groups.All()[0])
		settled()
		if repairs := n.Stats().Repairs; !ended || repairs != 1 {
			t.Fatalf("%d repairs; the spill has ended: %v", repairs, ended)
		}
		checkIdle(t, n)
	})
}

func TestADamagedIndexWithoutACopyStopsTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		n := open(t, small(t, disk, RaftWAL))
		for i := range idleStreams {
			mustCreate(t, n, creation(numbered(i), octets))
		}
		settled()
		compactAll(t, n)
		closeNode(t, n)
		damageIndex(t, disk)

		o, fatal := small(t, disk, RaftWAL), make(chan error, 1)
		o.OnFatal = func(err error) { fatal <- err }
		n = open(t, o)
		defer closeNode(t, n)
		if _, err := n.Head(t.Context(), numbered(0)); !errors.Is(err, stream.ErrIndex) {
			t.Errorf("Head: %v", err)
		}
		if _, err := n.Streams().Tails(t.Context(), []stream.Name{numbered(1)}); !errors.Is(err, stream.ErrIndex) {
			t.Errorf("a subscription is told: %v", err)
		}
		if err := <-fatal; !errors.Is(err, stream.ErrIndex) {
			t.Errorf("the node stops with %v", err)
		}
	})
}

// A replica that begins with a leader's snapshot gets an index of its own.
func TestASnapshotBringsIdleStreams(t *testing.T) {
	testtier.Slow(t)
	onTrio(t, nil, func(t *testing.T, c *trio) {
		late := c.peers[2]
		c.stop(late)
		c.ready()
		writeIdle(t, c.peers[0].Node)
		for i := range 4 * (trailingLogs + 50) {
			mustAppend(t, c.peers[0].Node, &stream.Command{Name: inGroup(c.peers[0].Node, uint32(i%4), ""), Close: true})
		}
		for _, p := range c.peers[:2] {
			compactAll(t, p.Node)
		}
		c.start(late)
		c.ready()
		settled()
		for _, g := range late.groups.All() {
			if restored, _, _ := g.Raft.Published(); restored == 0 {
				t.Errorf("group %d got no snapshot", g.ID)
			}
		}
		c.crash(late, rand.New(rand.NewPCG(1, 0)))
		c.start(late)
		c.ready()
		checkIdle(t, late.Node)
		wantEqualReplicas(t, c)
	})
}

func wantEqualReplicas(t *testing.T, c *trio) {
	t.Helper()
	settled()
	for group := range uint32(4) {
		var sums []string
		for _, p := range c.peers {
			d, err := p.host.Replica(group).Digest(t.Context(), t.Context(), 0)
			sums = append(sums, fmt.Sprint(d, err))
		}
		if len(slices.Compact(sums)) != 1 {
			t.Errorf("the replicas of group %d differ: %q", group, sums)
		}
	}
}

// Without a manifest only pressure flushes. These bytes alone would never cause any.
func TestManyTinyStreamsAreFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := small(t, faultfs.New(), RaftWAL)
		o.Groups, o.Watermarks = 1, cold.Watermarks{Flush: 256 << 10, Evict: 1 << 20, Reject: 4 << 20}
		n := open(t, o)
		defer closeNode(t, n)
		for i := range 600 {
			c := creation(numbered(i), octets)
			c.Data = []byte{'x'}
			mustCreate(t, n, c)
		}
		settled()
		if stats := n.Stats(); stats.Streams != 600 || stats.Cached > 512 {
			t.Errorf("%+v", stats)
		}
	})
}

// The log after the snapshot names cold objects. A node that cannot apply it must not take them for
// orphans.
func TestAStartThatCannotRepairChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New()
		o := small(t, disk, RaftWAL)
		o.JournalBytes = 1 << 30
		n := open(t, o)
		writeIdle(t, n)
		compactAll(t, n)
		for i := range idleStreams {
			mustAppend(t, n, addition(numbered(i), octets, filler(i, 1000)))
		}
		settled()
		closeNode(t, n)
		damageIndex(t, disk)

		o.OnFatal = nil
		if n, err := Open(t.Context(), o); !errors.Is(err, stream.ErrIndex) {
			t.Errorf("Open: %v", err)
			settled()
			closeNode(t, n)
		}
		damageIndex(t, disk) // this flips the bits back
		n = open(t, small(t, disk, RaftWAL))
		defer closeNode(t, n)
		for i := range idleStreams {
			wantContent(t, n, numbered(i), strings.Repeat(string(filler(i, 1000)), 2))
		}
	})
}
