package feed_test

import (
	"fmt"
	"sync"
	"testing"

	"ursula/core/feed"
	"ursula/core/stream"
)

// sleeper is a reader without a goroutine, which follows a stream of single bytes.
type sleeper struct {
	watch  *feed.Watch
	offset uint64
	end    uint64
	done   *sync.WaitGroup
}

// Wake reads and sleeps again. A wake for nothing does no harm.
func (s *sleeper) Wake() {
	for {
		entries, status := s.watch.Next(nil, 1, s.offset)
		if status == feed.Ready {
			s.offset = entries[len(entries)-1].To
		}
		if s.offset == s.end {
			s.done.Done()
			return
		}
		if s.watch.Sleep(s, 1, s.offset) {
			return
		}
	}
}

// TestSleepersMissNothing has other goroutines wake readers while events come. Each reader belongs
// to one goroutine at a time, which the race detector checks.
func TestSleepersMissNothing(t *testing.T) {
	const events = 500
	h := newHub(t, feed.Options{WindowEvents: events})
	var done sync.WaitGroup
	var all []*sleeper
	for range 200 {
		s := &sleeper{watch: watch(t, h), end: events, done: &done}
		done.Add(1)
		all = append(all, s)
		s.Wake()
	}
	var others sync.WaitGroup
	for range 2 {
		others.Go(func() {
			for range 20 {
				for _, s := range all {
					if s.watch.CancelSleep() {
						s.Wake()
					}
				}
			}
		})
	}
	for i := range uint64(events) {
		publish(h, event(i, 1))
	}
	done.Wait()
	others.Wait()
	for _, s := range all {
		if s.watch.CancelSleep() {
			t.Fatal("a reader that has everything sleeps")
		}
		s.watch.Close()
	}
}

func TestNobodySleepsBeforeAnEvent(t *testing.T) {
	h := newHub(t, feed.Options{})
	w := watch(t, h)
	publish(h, event(0, 4))
	if w.Sleep(nil, 1, 0) {
		t.Error("asleep before the event")
	}
	s := &sleeper{watch: w, offset: 4}
	if !w.Sleep(s, 1, 4) {
		t.Error("awake behind the event")
	}
	h.WakeStream("v1/other")
	if !w.CancelSleep() || w.CancelSleep() {
		t.Error("a reader is roused once")
	}
}

func TestStaleReadersDoNotSleep(t *testing.T) {
	h := newHub(t, feed.Options{})
	w := watch(t, h)
	h.Wake(func(stream.Name) bool { return true })
	if w.Sleep(nil, 1, 0) {
		t.Error("asleep although events may be missing")
	}
}

// TestLoneSleepersMissNothing has the readers of many streams share the goroutines that wake them.
func TestLoneSleepersMissNothing(t *testing.T) {
	const streams, events = 200, 50
	h := newHub(t, feed.Options{WindowEvents: events})
	var done sync.WaitGroup
	for n := range streams {
		w, err := h.Watch(stream.Name(fmt.Sprint("lone/", n)))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		done.Add(1)
		(&sleeper{watch: w, end: events, done: &done}).Wake()
	}
	for i := range uint64(events) {
		for n := range streams {
			e := event(i, 1)
			e.Name = stream.Name(fmt.Sprint("lone/", n))
			publish(h, e)
		}
	}
	done.Wait()
}
