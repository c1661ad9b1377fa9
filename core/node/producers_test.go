package node

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// A page that is loaded gets a producer id of its own, and writes a little. No number of
// loads may keep the next one out.
func TestEveryPageLoadIsAProducer(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	const loads = 1600
	t.Run("at once", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			o := small(t, faultfs.New(), RaftWAL)
			n := open(t, o)
			mustCreate(t, n, creation("v1/doc", octets))
			for i := range loads {
				edit(t, n, i, false)
			}
			closeNode(t, n)
			n = open(t, o)
			for i := range loads {
				edit(t, n, i, true)
			}
			wantContent(t, n, "v1/doc", strings.Repeat("edit", loads))
			closeNode(t, n)
		})
	})
	t.Run("in a week", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			o := small(t, faultfs.New(), Memory)
			o.MaxProducers = 20
			n := open(t, o)
			mustCreate(t, n, creation("v1/doc", octets))
			for i := range loads {
				edit(t, n, i, false)
				edit(t, n, i, true)
				time.Sleep(6 * time.Minute)
			}
			wantContent(t, n, "v1/doc", strings.Repeat("edit", loads))
			closeNode(t, n)
		})
	})
}

// edit appends as the page load with a number does, or as it repeats that.
func edit(t *testing.T, n *Node, load int, again bool) {
	t.Helper()
	c := addition("v1/doc", octets, []byte("edit"))
	c.Producer.ID = fmt.Sprint("page-", load)
	if r := mustAppend(t, n, c); r.Duplicate != again {
		t.Fatalf("load %d: %+v, want a duplicate: %v", load, r, again)
	}
}

// Those who wrote within ten minutes are not forgotten for a new one: what they repeat would
// count twice.
func TestProducersInUseAreKept(t *testing.T) {
	onEachEngineWith(t, func(o *Options) { o.MaxProducers = 50 }, func(t *testing.T, n *Node) {
		mustCreate(t, n, creation("v1/doc", octets))
		for i := range 50 {
			edit(t, n, i, false)
		}
		time.Sleep(9 * time.Minute)
		c := addition("v1/doc", octets, []byte("x"))
		c.Producer.ID = "one too many"
		if _, err := n.Append(t.Context(), c); wantError(err, stream.ErrTooManyProducers) != nil {
			t.Errorf("the 51st producer: %v", err)
		}
		for i := range 50 {
			edit(t, n, i, true)
		}
	})
}

// A flush cannot free the producers of a stream that is being written, so they must not cause one
// for each append.
func TestManyProducersDoNotCauseConstantFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := small(t, faultfs.New(), RaftWAL)
		o.JournalBytes, o.SegmentBytes = 1<<30, 1<<20
		o.Watermarks = cold.Watermarks{Flush: 64 << 10, Evict: 1 << 20, Reject: 4 << 20}
		n := open(t, o)
		defer closeNode(t, n)
		mustCreate(t, n, creation("v1/doc", octets))
		objects := make(map[uint64]bool)
		for i := range 1000 {
			c := addition("v1/doc", octets, []byte("x"))
			c.Producer.ID = fmt.Sprintf("%s%0200d", stream.TemporaryPrefix, i)
			mustAppend(t, n, c)
			// On a real node the flusher keeps running, because appends arrive during each flush.
			n.indexer.store.flusher.Kick()
			time.Sleep(20 * time.Millisecond)
			n.groups.Get(n.groups.GroupOf(c.Name)).View(func(m *stream.Machine) { objects[m.LastObject()] = true })
		}
		if delete(objects, 0); len(objects) == 0 || len(objects) > 5 {
			t.Errorf("%d objects were written in 20 seconds, want 1 to 5", len(objects))
		}
	})
}
