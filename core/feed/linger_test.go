package feed_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
)

// lingering runs a test with a hub whose streams linger for a second, by a virtual clock.
func lingering(t *testing.T, test func(h *feed.Hub, told func(want ...bool))) {
	synctest.Test(t, func(t *testing.T) {
		var changes []bool
		h := feed.NewHub(feed.Options{Linger: time.Second})
		h.OnWatch(func(n stream.Name, watched bool) {
			if n == name {
				changes = append(changes, watched)
			}
		})
		test(h, func(want ...bool) {
			t.Helper()
			synctest.Wait()
			if !slices.Equal(changes, want) {
				t.Errorf("told %v, want %v", changes, want)
			}
		})
	})
}

// TestStreamsLinger has a reader come back again and again.
func TestStreamsLinger(t *testing.T) {
	lingering(t, func(h *feed.Hub, told func(...bool)) {
		for range 5 {
			watch(t, h).Close()
			time.Sleep(700 * time.Millisecond)
		}
		told(true)
		if !h.IsWatched(name) {
			t.Error("the stream does not linger")
		}
		time.Sleep(300 * time.Millisecond)
		told(true, false)
		if h.IsWatched(name) {
			t.Error("the stream is still known")
		}
	})
}

func TestLingeringStreamsHearEvents(t *testing.T) {
	lingering(t, func(h *feed.Hub, _ func(...bool)) {
		at := func(position uint64) stream.Offset { return stream.Offset{Position: position, Incarnation: 1} }
		watch(t, h).Close()
		if h.IsTail(name, at(0)) {
			t.Error("the tail is known before an event")
		}
		e := event(0, 4)
		h.Hint(&e)
		if !h.IsTail(name, at(4)) || h.IsTail(name, at(0)) || h.IsTail(name, stream.Offset{Position: 4, Incarnation: 2}) {
			t.Error("the tail is not what the event said")
		}
		h.WakeStream(name)
		if h.IsTail(name, at(4)) {
			t.Error("the tail is known although events may be missing")
		}
		publish(h, event(4, 1))
		if !h.IsTail(name, at(5)) {
			t.Error("the tail is unknown after another event")
		}
		publish(h, stream.Event{Name: name, ID: 1, From: 5, To: 5, Closed: true})
		if h.IsTail(name, at(5)) {
			t.Error("a closed stream goes on")
		}
	})
}

func TestLingeringStreamsAreBounded(t *testing.T) {
	lingering(t, func(h *feed.Hub, told func(...bool)) {
		for i := range 4096 {
			w, err := h.Watch(stream.Name(fmt.Sprint("v1/", i)))
			if err != nil {
				t.Fatal(err)
			}
			w.Close()
		}
		watch(t, h).Close()
		told(true, false)
	})
}

// The first of several long-polls to return after a change is not the stream's only reader.
func TestAStreamStaysSharedUntilItsNextChange(t *testing.T) {
	lingering(t, func(h *feed.Hub, _ func(...bool)) {
		change := func(to uint64) {
			h.Publish([]stream.Event{{Name: name, ID: 1, From: to - 1, To: to, Data: []byte("x")}})
		}
		expect := func(w *feed.Watch, want bool) {
			t.Helper()
			if shared, _ := w.Shared(); shared != want {
				t.Errorf("shared: %v, want %v", shared, want)
			}
		}
		first := watch(t, h)
		expect(first, false)
		second := watch(t, h)
		expect(first, true)
		change(1)
		first.Close()
		second.Close()
		returned := watch(t, h)
		defer returned.Close()
		expect(returned, true)
		change(2)
		expect(returned, false)
	})
}
