package feed_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/feed"
	"ursula/core/stream"
)

// counter counts the changes that reach it.
type counter struct{ atomic.Int64 }

func (c *counter) Changed(*feed.Change) { c.Add(1) }
func (c *counter) Gap()                 {}

func TestAPrefixGetsOnlyItsOwnChanges(t *testing.T) {
	long := "b/" + strings.Repeat("x", 1000)
	names := []string{"b/s", "b/user-1", "b/user-1:a", "b/user-10:a", "b/user-1/a", "c/user-1:a", long}
	for _, prefix := range []string{"", "b/", "b/u", "b/user-1", "b/user-1:", "b/user-1/", "b/user-1/a", long, long + long + long} {
		f, got := feed.New(feed.Options{}), new(counter)
		f.Follow(new(counter)).Add(feed.Prefix("b/user-2:"), feed.Prefix("b/v"))
		follower := f.Follow(got)
		follower.Add(feed.Prefix(prefix))
		for _, name := range names {
			f.Publish([]stream.Event{{Name: stream.Name(name), ID: 1}})
			if n := got.Swap(0); n > 1 || (n == 1) != strings.HasPrefix(name, prefix) {
				t.Errorf("prefix %.20q got %d changes of %.20q", prefix, n, name)
			}
		}
	}
}

func TestIdlePrefixesCauseNoTraffic(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		got := new(counter)
		follower := w.edge.Follow(got)
		for i := range 100 {
			follower.Add(feed.Prefix(fmt.Sprintf("b/user-%d:", i)))
		}
		follower.Await(w.t.Context())
		calls, bytes := w.traffic(func() {})
		if c, b := w.traffic(func() { w.change("b/0", 0) }); c != calls || b != bytes {
			t.Errorf("%d calls with %d bytes after a change of another stream, and otherwise %d with %d", c, b, calls, bytes)
		}
		if w.traffic(func() { w.change("b/user-7:a", 0) }); got.Load() == 0 {
			t.Error("the change was not reported")
		}
	})
}
