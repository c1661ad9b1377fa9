package node

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// A page that is loaded gets a producer id of its own, and writes a little. No number of
// loads may keep the next one out.
func TestEveryPageLoadIsAProducer(t *testing.T) {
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
