package node

import (
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// openStrict opens a node that fails the test if it looks a stream up under a replica's lock.
func openStrict(t *testing.T, cacheStreams int) *Node {
	o := newShared(t, faultfs.New()).in(small(t, faultfs.New(), RaftWAL))
	o.CheckpointEvery = 20 * time.Second
	o.CacheStreams, o.JournalBytes, o.SegmentBytes = cacheStreams, 64<<20, 4<<20
	n := open(t, o)
	synctest.Wait()
	n.indexer.cache.Index.Unfetched = func(name stream.Name) { t.Errorf("%s was looked up under the lock:\n%s", name, debug.Stack()) }
	return n
}

// spillAll flushes all streams, and evicts their entries.
func spillAll(t *testing.T, n *Node) {
	t.Helper()
	time.Sleep(time.Minute)
	n.indexer.spilling.Lock()
	defer n.indexer.spilling.Unlock()
	for _, g := range n.groups.All() {
		if err := g.Engine.Replica().Spill(n.indexer.spillOptions(g)); err != nil {
			t.Fatal(err)
		}
	}
	if cached := n.Stats().Cached; cached != 0 {
		t.Fatalf("%d entries are cached", cached)
	}
}

// countLookups returns a function that returns the lookups in the index since its last call.
func countLookups(n *Node) func() int64 {
	var last atomic.Int64
	count := func() int64 { now := int64(n.Stats().Index.Reads); return now - last.Swap(now) }
	count()
	return count
}

// createLarge creates a stream whose entry takes more than the given bytes, and returns its
// content.
func createLarge(t *testing.T, n *Node, name stream.Name, bytes int) string {
	mustCreate(t, n, creation(name, octets))
	const idBytes = 4000
	var content strings.Builder
	for i := range bytes / idBytes {
		c := addition(name, octets, filler(i, 100))
		c.Producer.ID = fmt.Sprintf("%0*d", idBytes, i)
		content.Write(c.Data)
		mustAppend(t, n, c)
	}
	return content.String()
}

// readSlowly pauses between the pieces of one page, so that the indexer can evict entries.
func readSlowly(t *testing.T, n *Node, name stream.Name, pause time.Duration) string {
	page, err := n.Read(t.Context(), name, store.ReadRequest{Max: stream.MaxOffset})
	if err != nil {
		t.Error(err)
		return ""
	}
	defer page.Release()
	var got strings.Builder
	for page.Advance(t.Context()) == nil {
		for _, part := range page.Parts {
			got.Write(part)
		}
		time.Sleep(pause)
	}
	return got.String()
}

func TestALargeEntryIsDecodedOnceWhileItIsInUse(t *testing.T) {
	testtier.Slow(t)
	for _, size := range []int{1200 << 10, 2400 << 10} {
		synctest.Test(t, func(t *testing.T) {
			n := openStrict(t, 100)
			defer closeNode(t, n)
			const name = "v1/large"
			want := createLarge(t, n, name, size)
			spillAll(t, n)
			lookups := countLookups(n)
			if _, err := n.Head(t.Context(), name); err != nil {
				t.Fatal(err)
			}
			once := lookups()

			spillAll(t, n)
			lookups()
			var readers sync.WaitGroup
			for range 4 {
				readers.Go(func() {
					if readSlowly(t, n, name, 3*keepFor) != want {
						t.Error("wrong bytes")
					}
				})
			}
			readers.Wait()
			for range 20 {
				wantContent(t, n, name, want)
				time.Sleep(keepFor / 2)
			}
			if got := lookups(); got != once || once == 0 {
				t.Errorf("an entry of %d bytes: %d reads of the index, and %d for one request", size, got, once)
			}

			for range 5 { // a kept entry must not hide a change
				mustAppend(t, n, addition(name, octets, []byte("more")))
				want += "more"
				for range 12 {
					time.Sleep(keepFor / 2)
					wantContent(t, n, name, want)
				}
			}
			if n.indexer.cache.Excess().Kept == 0 {
				t.Error("the entry is not kept after an append")
			}
			time.Sleep(3 * keepFor)
			if e := n.indexer.cache.Excess(); e != (stream.Excess{}) {
				t.Errorf("the entry is not in use, but the excess is %+v", e)
			}
			wantContent(t, n, name, want)
		})
	}
}

func TestKeptEntriesStayWithinTheirBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := openStrict(t, 100)
		defer closeNode(t, n)
		const streams, size = 4, 1200 << 10
		for i := range streams {
			createLarge(t, n, numbered(i), size)
		}
		spillAll(t, n)
		synctest.Wait()
		n.memory.maxExcess.Store(int64(4 * (2*size + size/2)))
		for range 5 {
			for i := range streams {
				if _, err := n.Head(t.Context(), numbered(i)); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Second)
			if e := n.indexer.cache.Excess(); e.Kept < 2*size || e.Kept > n.memory.maxExcess.Load()/4 || e.Idle != 0 {
				t.Fatalf("%+v, want two kept entries", e)
			}
		}
	})
}

func TestOneLargeEntryGetsNoWriteRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := openStrict(t, 100)
		defer closeNode(t, n)
		n.memory.maxExcess.Store(100 << 10)
		createLarge(t, n, "v1/large", 400<<10)
		createLarge(t, n, "v1/other", 8<<10)
	})
}

func TestAChainOfForksIsLookedUpOnce(t *testing.T) {
	perLevel := func(depth int) (lookups float64) {
		synctest.Test(t, func(t *testing.T) {
			n := openStrict(t, 1000)
			defer closeNode(t, n)
			mustCreate(t, n, creation(numbered(0), octets))
			var want []byte
			for i := range depth {
				want = append(want, filler(i, 1000)...)
				mustAppend(t, n, addition(numbered(i), octets, filler(i, 1000)))
				mustFork(t, n, forking(n, numbered(i+1), numbered(i), uint64(len(want)), 0))
			}
			spillAll(t, n)
			count := countLookups(n)
			wantContent(t, n, numbered(depth), string(want))
			lookups = float64(count()) / float64(depth)
		})
		return lookups
	}
	if short, long := perLevel(8), perLevel(32); long > 1.5*short || short == 0 {
		t.Errorf("reads of the index for each fork: %.1f in a short chain, %.1f in a long one", short, long)
	}
}

// An entry that the keeper has let go stays in the cache until the next spill.
func TestALargeEntryThatIsNoLongerKeptGetsNoWriteRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := openStrict(t, 100)
		defer closeNode(t, n)
		createLarge(t, n, "v1/large", 1200<<10)
		mustCreate(t, n, creation("v1/other", octets))
		spillAll(t, n)
		n.memory.maxExcess.Store(100 << 10)
		if _, err := n.Head(t.Context(), "v1/large"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if e := n.indexer.cache.Excess(); e.Kept == 0 {
			t.Fatalf("the entry is not kept: %+v", e)
		}
		for n.indexer.cache.Excess().Kept > 0 {
			time.Sleep(indexPause / 2)
		}
		mustAppend(t, n, addition("v1/other", octets, []byte("more")))
	})
}

// A cache that stays full has the indexer spill without end.
func TestKeptEntriesDoNotFillTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cacheStreams = 4
		n := openStrict(t, cacheStreams)
		defer closeNode(t, n)
		n.indexer.cache.Index.Unfetched = nil
		for i := range 2 * cacheStreams {
			createLarge(t, n, numbered(i), 2*keepAbove)
		}
		spillAll(t, n)
		for i := range 2 * cacheStreams {
			if _, err := n.Head(t.Context(), numbered(i)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(keepFor / 2)
		if e := n.indexer.cache.Excess(); n.indexer.cache.Full() || e.Kept == 0 {
			t.Errorf("%d entries are cached, with the excess %+v", n.Stats().Cached, e)
		}
	})
}
