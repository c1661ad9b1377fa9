package poll

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/store"
	"ursula/core/stream"
)

// leader has one stream, and counts the questions about it.
type leader struct {
	store.Reader
	mu     sync.Mutex
	id     uint64
	data   string
	first  uint64 // what lies before is not retained
	closed bool
	err    error
	asked  int // for data
	looks  int // where the stream ends
}

// Head implements store.Reader.
func (l *leader) Head(_ context.Context, name stream.Name) (stream.Info, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.looks++
	return l.info(name), l.err
}

func (l *leader) info(name stream.Name) stream.Info {
	return stream.Info{Name: name, ID: l.id, Tail: uint64(len(l.data)), Closed: l.closed}
}

// Read implements store.Reader.
func (l *leader) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked++
	if l.err != nil {
		return nil, l.err
	}
	info := l.info(name)
	from := r.From.Position
	if r.Now {
		from = info.Tail
	} else if err := info.Check(r.From); err != nil {
		return nil, err
	} else if from < l.first {
		return nil, stream.ErrTrimmed
	}
	var first store.Piece
	if from < info.Tail {
		first.Parts = [][]byte{[]byte(l.data[from:min(info.Tail, from+r.Max)])}
	}
	return store.NewPage(ctx, info, from, first, nil, r.Max)
}

func (l *leader) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// questions returns how often the leader was asked where the stream ends, and for data, since the last call.
func (l *leader) questions() (looks, asked int) {
	l.change(func() { looks, asked, l.looks, l.asked = l.looks, l.asked, 0, 0 })
	return looks, asked
}

// watched is a stream with live readers.
type watched struct {
	*leader
	hub    *feed.Hub
	poller *Poller
	whole  atomic.Bool
	deaf   atomic.Bool
	here   atomic.Bool
	all    []*feed.Watch
}

// Has implements Replicas.
func (w *watched) Has(stream.Name) bool { return w.here.Load() }

// HasAll implements Replicas.
func (w *watched) HasAll() bool { return false }

const name = stream.Name("v1/s")

// watch runs a test in which some readers have read the stream "0123" of incarnation 7.
func watch(t *testing.T, readers int, test func(*watched)) {
	synctest.Test(t, func(t *testing.T) {
		w := &watched{leader: &leader{id: 7, data: "0123"}}
		w.hub = feed.NewHub(feed.Options{Missed: func(name stream.Name) { w.poller.Ask(name) }})
		defer w.hub.Close()
		w.poller = New(Options{
			Hub: w.hub, Reader: w, Whole: w.whole.Load,
			Hears: func(stream.Name) bool { return !w.deaf.Load() }, Here: w,
		})
		for range readers {
			one, err := w.hub.Watch(name)
			if err != nil {
				t.Fatal(err)
			}
			defer one.Close()
			w.all = append(w.all, one)
		}
		ctx, stop := context.WithCancel(t.Context())
		var ended sync.WaitGroup
		ended.Go(func() { w.poller.Run(ctx) })
		defer ended.Wait()
		defer stop()
		w.poller.Began(name)
		pass(2*soon + soon/2)
		if _, n := w.questions(); n != 1 {
			t.Errorf("%d questions after the first reader came", n)
		}
		test(w)
	})
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// require wants all readers to get data from offset 4 on, "" for none, or to have to read the stream.
func (w *watched) require(t *testing.T, want feed.Status, data string) {
	t.Helper()
	for i, one := range w.all {
		var got strings.Builder
		entries, status := one.Next(nil, 7, 4)
		for _, e := range entries {
			got.Write(e.Data)
		}
		if status != want || got.String() != data {
			t.Fatalf("reader %d: status %v, %q, want %v, %q", i, status, got.String(), want, data)
		}
	}
}

func TestOneQuestionServesAllReaders(t *testing.T) {
	watch(t, 100, func(w *watched) {
		w.require(t, feed.Idle, "")
		w.change(func() { w.data += "45" })
		pass(time.Second)
		w.require(t, feed.Ready, "45")
		if looks, asked := w.questions(); looks != 1 || asked != 1 {
			t.Errorf("%d looks and %d questions in a second", looks, asked)
		}
		pass(time.Second)
		if looks, asked := w.questions(); looks != 1 || asked != 0 {
			t.Errorf("%d looks and %d questions about a stream that has not grown", looks, asked)
		}
	})
}

func TestQuestionsAreRareWhileEventsAreWhole(t *testing.T) {
	watch(t, 3, func(w *watched) {
		w.whole.Store(true)
		pass(15 * time.Second)
		if looks, asked := w.questions(); looks != 1 || asked != 0 {
			t.Errorf("%d looks and %d questions in 15 s", looks, asked)
		}
	})
}

// TestGapsAreFilledAtOnce loses one of two events.
func TestGapsAreFilledAtOnce(t *testing.T) {
	watch(t, 3, func(w *watched) {
		w.whole.Store(true)
		w.change(func() { w.data += "4567" })
		w.hub.Hint(&stream.Event{Name: name, ID: 7, From: 6, To: 8, Data: []byte("67")})
		pass(0)
		w.require(t, feed.Ready, "4567")
	})
}

func TestChangesThatAreNoData(t *testing.T) {
	for what, change := range map[string]func(*leader){
		"another incarnation": func(l *leader) { l.id, l.data = 8, "new" },
		"more than is sent":   func(l *leader) { l.data += strings.Repeat("x", mostData+1) },
		"a deletion":          func(l *leader) { l.err = stream.ErrNotFound },
		"a cut":               func(l *leader) { l.data, l.first = l.data+"4567", 6 },
	} {
		t.Run(what, func(t *testing.T) {
			watch(t, 3, func(w *watched) {
				w.change(func() { change(w.leader) })
				w.poller.Ask(name)
				pass(0)
				w.require(t, feed.Stale, "")
			})
		})
	}
}

// TestFailedQuestionsAreRepeated also while events are whole.
func TestFailedQuestionsAreRepeated(t *testing.T) {
	watch(t, 3, func(w *watched) {
		w.whole.Store(true)
		w.change(func() { w.data, w.err = w.data+"4", store.ErrUnavailable })
		w.poller.Ask(name)
		pass(0)
		w.change(func() { w.err = nil })
		pass(time.Second)
		w.require(t, feed.Ready, "4")
	})
}

func TestStreamsWithoutEventsAreAskedAboutOften(t *testing.T) {
	watch(t, 3, func(w *watched) {
		w.whole.Store(true)
		w.deaf.Store(true)
		pass(3 * time.Second)
		if looks, _ := w.questions(); looks != 3 {
			t.Errorf("%d looks in 3 s", looks)
		}
	})
}

func TestNobodyAsksAboutStreamsWithoutReaders(t *testing.T) {
	watch(t, 1, func(w *watched) {
		w.poller.Ask("v1/other")
		pass(0)
		if looks, asked := w.questions(); looks+asked != 0 {
			t.Errorf("%d looks and %d questions", looks, asked)
		}
	})
}

// TestReplicasHereNeedNoQuestions because they tell of everything.
func TestReplicasHereNeedNoQuestions(t *testing.T) {
	watch(t, 1, func(w *watched) {
		w.here.Store(true)
		w.poller.AskAll()
		w.poller.Changed(name)
		pass(20 * time.Second)
		if looks, asked := w.questions(); looks+asked != 0 {
			t.Errorf("%d looks and %d questions", looks, asked)
		}
	})
}

// TestOwnChangesAreAskedForWithoutEvents appends through this process.
func TestOwnChangesAreAskedForWithoutEvents(t *testing.T) {
	watch(t, 1, func(w *watched) {
		w.change(func() { w.data += "4" })
		w.poller.Changed(name)
		pass(0)
		w.require(t, feed.Ready, "4")
		w.whole.Store(true)
		w.questions()
		w.poller.Changed(name)
		pass(0)
		if looks, asked := w.questions(); looks+asked != 0 {
			t.Errorf("%d looks and %d questions where the event comes", looks, asked)
		}
	})
}
