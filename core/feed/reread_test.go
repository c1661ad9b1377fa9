package feed_test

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
	first  uint64 // first retained position
	closed bool
	stale  uint64 // if not 0, the tail of a replica without a leader, which answers reads
	err    error
	asked  int // number of requests for data
	looks  int // number of requests for the stream's tail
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
	if l.stale > 0 {
		info.Tail, info.Unconfirmed = l.stale, true
	}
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

// questions returns how often the leader was asked where the stream ends, and for data, since the
// last call.
func (l *leader) questions() (looks, asked int) {
	l.change(func() { looks, asked, l.looks, l.asked = l.looks, l.asked, 0, 0 })
	return looks, asked
}

// watched is a stream with live readers at an edge, and the one node that has it.
type watched struct {
	*leader
	edge, node *feed.Feed
	down       atomic.Bool // syncs fail
	here       atomic.Bool // the edge pretends to have a replica
	all        []*feed.Watch
}

// watchRemote runs a test in which some readers have read the stream "0123" of incarnation 7. No
// hint arrives unless the test passes it on.
func watchRemote(t *testing.T, readers int, test func(*watched)) {
	synctest.Test(t, func(t *testing.T) {
		w := &watched{leader: &leader{id: 7, data: "0123"}, edge: feed.New(feed.Options{}), node: feed.New(feed.Options{})}
		serve := w.node.Serve(feed.Node{ID: "1", Replicas: func() []feed.Replica { return []feed.Replica{{Leads: true}} }})
		defer run(t, w.edge, feed.Cluster{
			Self: "edge", Nodes: func() []string { return []string{"1"} }, Groups: func() []uint32 { return []uint32{0} },
			Leaders: w, Bus: new(interests), Has: func(stream.Name) bool { return w.here.Load() }, HasAll: func() bool { return false },
			Sync: func(ctx context.Context, _ string, request []byte) ([]byte, error) {
				if w.down.Load() {
					return nil, store.ErrUnavailable
				}
				return serve(ctx, "edge", request)
			},
		})()
		for range readers {
			one, err := w.edge.Watch(name)
			if err != nil {
				t.Fatal(err)
			}
			defer one.Close()
			w.all = append(w.all, one)
		}
		pass(10 * time.Millisecond)
		if _, n := w.questions(); n == 0 || n > 2 {
			t.Errorf("%d reads after the first reader came", n)
		}
		test(w)
	})
}

// run runs a feed until stop is called.
func run(t *testing.T, f *feed.Feed, c feed.Cluster) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var ended sync.WaitGroup
	ended.Go(func() { f.Run(ctx, c) })
	synctest.Wait()
	return func() { cancel(); ended.Wait() }
}

// interests is a bus that records what is asked of it.
type interests struct{ sync.Map }

func (b *interests) Interest(name stream.Name)   { b.Store(name, true) }
func (b *interests) Uninterest(name stream.Name) { b.Delete(name) }

// grow appends to the stream, and returns the event that the node has published.
func (w *watched) grow(data string) *stream.Event {
	e := stream.Event{Name: name, ID: 7, Data: []byte(data)}
	w.change(func() { e.From, e.To, w.data = uint64(len(w.data)), uint64(len(w.data+data)), w.data+data })
	w.node.Publish([]stream.Event{e})
	return &e
}

func (w *watched) wantQuestions(t *testing.T, wantLooks, wantAsked int) {
	t.Helper()
	if looks, asked := w.questions(); looks != wantLooks || asked != wantAsked {
		t.Errorf("%d requests for the tail and %d for data, want %d and %d", looks, asked, wantLooks, wantAsked)
	}
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// require wants all readers to get data from offset 4 on, "" for none, or to have to read the
// stream.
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

func TestALostLastEventCostsOneReadForAllReaders(t *testing.T) {
	watchRemote(t, 100, func(w *watched) {
		w.require(t, feed.Idle, "")
		w.grow("45")
		pass(250 * time.Millisecond)
		w.require(t, feed.Ready, "45")
		w.wantQuestions(t, 0, 1)
	})
}

func TestNothingIsReadWhileEventsArrive(t *testing.T) {
	watchRemote(t, 3, func(w *watched) {
		w.edge.Hint(w.grow("45"))
		pass(time.Minute)
		w.require(t, feed.Ready, "45")
		w.wantQuestions(t, 0, 0)
		if !w.edge.IsTail(name, stream.Offset{Position: 6, Incarnation: 7}) {
			t.Error("the tail is not known")
		}
	})
}

func TestAHintAfterALostOneCausesARead(t *testing.T) {
	watchRemote(t, 3, func(w *watched) {
		w.grow("45")
		w.edge.Hint(w.grow("67"))
		pass(0)
		w.require(t, feed.Ready, "4567")
	})
}

func TestChangesThatAreNoData(t *testing.T) {
	for what, change := range map[string]func(*leader){
		"another incarnation": func(l *leader) { l.id, l.data = 8, "new" },
		"more than is sent":   func(l *leader) { l.data += strings.Repeat("x", feed.MaxReadData+1) },
		"a deletion":          func(l *leader) { l.err = stream.ErrNotFound },
		"a trim":              func(l *leader) { l.data, l.first = l.data+"4567", 6 },
	} {
		t.Run(what, func(t *testing.T) {
			watchRemote(t, 3, func(w *watched) {
				w.change(func() { change(w.leader) })
				w.edge.Gap()
				pass(0)
				w.require(t, feed.Stale, "")
			})
		})
	}
}

func TestFailedReadsAreRepeated(t *testing.T) {
	watchRemote(t, 3, func(w *watched) {
		w.change(func() { w.err = store.ErrUnavailable })
		w.grow("4")
		pass(250 * time.Millisecond)
		w.change(func() { w.err = nil })
		pass(time.Second)
		w.require(t, feed.Ready, "4")
	})
}

func TestStreamsAreReadEverySecondWithoutSyncs(t *testing.T) {
	watchRemote(t, 3, func(w *watched) {
		w.down.Store(true)
		pass(time.Second)
		if w.edge.Current() || w.edge.IsTail(name, stream.Offset{Position: 4, Incarnation: 7}) {
			t.Error("the feed claims to be current")
		}
		w.questions()
		pass(3 * time.Second)
		w.wantQuestions(t, 3, 0)
		w.grow("4")
		pass(time.Second)
		w.require(t, feed.Ready, "4")
	})
}

func TestStreamsWithoutReadersAreNotRead(t *testing.T) {
	watchRemote(t, 1, func(w *watched) {
		w.edge.Report([]stream.Event{{Name: "v1/other", ID: 1}})
		pass(0)
		w.wantQuestions(t, 0, 0)
	})
}

func TestALocalReplicaReplacesReads(t *testing.T) {
	watchRemote(t, 1, func(w *watched) {
		w.here.Store(true)
		w.down.Store(true)
		w.grow("4")
		w.edge.Hint(w.grow("5"))
		pass(20 * time.Second)
		w.wantQuestions(t, 0, 0)
	})
}

func TestAnUnconfirmedReadIsRepeated(t *testing.T) {
	watchRemote(t, 3, func(w *watched) {
		w.change(func() { w.stale = 4 })
		w.grow("4")
		pass(250 * time.Millisecond)
		w.change(func() { w.stale = 0 })
		pass(time.Second)
		w.require(t, feed.Ready, "4")
	})
}

func TestASyncReportsTheClosureOfARevivedStream(t *testing.T) {
	watchRemote(t, 3, func(w *watched) {
		w.edge.Hint(&stream.Event{Name: name, ID: 7, From: 4, To: 4, Gone: true})
		for _, one := range w.all {
			one.Mark() // its read finds the stream again
		}
		w.change(func() { w.closed = true })
		w.node.Publish([]stream.Event{{Name: name, ID: 7, From: 4, To: 4, Closed: true}})
		pass(250 * time.Millisecond)
		w.require(t, feed.Stale, "")
	})
}
