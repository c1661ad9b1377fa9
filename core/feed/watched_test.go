package feed_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"ursula/core/feed"
	"ursula/core/stream"
)

func TestWatchedTellsOfFirstAndLast(t *testing.T) {
	var told []string
	h := newHub(t, feed.Options{Watches: 2})
	h.OnWatch(func(n stream.Name, watched bool) {
		told = append(told, fmt.Sprint(n, " ", watched))
	})
	a, b := watch(t, h), watch(t, h)
	if _, err := h.Watch("v1/refused"); err == nil {
		t.Fatal("a third watch")
	}
	a.Close()
	b.Close()
	watch(t, h)
	want := []string{"v1/s true", "v1/s false", "v1/s true"}
	if !slices.Equal(told, want) {
		t.Fatalf("told %q, want %q", told, want)
	}
}

// With concurrent watches, calls about a stream come one at a time and the last one is
// true.
func TestWatchedEndsWithTheTruth(t *testing.T) {
	var mu sync.Mutex
	inside, last := map[stream.Name]bool{}, map[stream.Name]bool{}
	h := newHub(t, feed.Options{})
	h.OnWatch(func(n stream.Name, watched bool) {
		mu.Lock()
		if inside[n] {
			t.Error("two calls about one stream at a time")
		}
		inside[n] = true
		mu.Unlock()
		mu.Lock()
		inside[n], last[n] = false, watched
		mu.Unlock()
	})
	names := []stream.Name{"v1/a", "v1/b", "v1/c"}
	kept := make([]*feed.Watch, 2)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for turn := range 200 {
				w, err := h.Watch(names[(i+turn)%len(names)])
				if err != nil {
					t.Error(err)
					return
				}
				w.Close()
			}
		})
	}
	for i := range kept {
		all.Go(func() { kept[i], _ = h.Watch(names[i]) })
	}
	all.Wait()
	if !last["v1/a"] || !last["v1/b"] || last["v1/c"] {
		t.Fatalf("told last: %v", last)
	}
}
