package changes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
)

// world is a node, "d", that listens to others, in one bubble.
type world struct {
	t        *testing.T
	ctx      context.Context
	listener *Listener
	running  sync.WaitGroup

	mu       sync.Mutex
	tellers  map[string]*Teller
	ends     map[string]func()
	patterns []string
	deaf     bool // messages to d do not arrive
	whole    bool // d has all groups
	heard    []string
	keys     int // that nodes were told
	messages int
	missed   int
}

var errAway = errors.New("the node is away")

func listening(t *testing.T, patterns []string, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		w := &world{t: t, ctx: ctx, tellers: make(map[string]*Teller), ends: make(map[string]func()), patterns: patterns}
		w.listener = NewListener(ListenerOptions{
			Nodes: w.nodes, Ask: w.ask,
			Patterns: func() []string { w.mu.Lock(); defer w.mu.Unlock(); return w.patterns },
			Missed:   func() { w.mu.Lock(); defer w.mu.Unlock(); w.missed++ },
		})
		for _, node := range []string{"a", "b", "c"} {
			w.start(node)
		}
		w.running.Go(func() { w.listener.Run(ctx) })
		w.listener.Cover(ctx)
		w.missed = 0 // at the beginning all nodes are new
		test(w)
		stop()
		w.running.Wait()
	})
}

func (w *world) nodes() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.whole {
		return nil
	}
	return all
}

func (w *world) ask(_ context.Context, node string, r Request) (bool, error) {
	w.mu.Lock()
	w.keys += len(r.Keys)
	teller := w.tellers[node]
	w.mu.Unlock()
	if teller == nil {
		return false, errAway
	}
	return teller.Listen("d", r), nil
}

func (w *world) start(node string) {
	ctx, end := context.WithCancel(w.ctx)
	teller := NewTeller(func(_ context.Context, _ string, n News) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.deaf {
			return errAway
		}
		w.messages++
		w.heard = append(w.heard, n.Paths...)
		return nil
	})
	w.running.Go(func() { teller.Run(ctx) })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tellers[node], w.ends[node] = teller, end
}

func (w *world) stop(node string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ends[node]()
	w.tellers[node] = nil
}

// append has replicas on some nodes apply changes of streams.
func (w *world) append(nodes []string, names ...stream.Name) {
	var events []stream.Event
	for _, name := range names {
		events = append(events, stream.Event{Name: name})
	}
	for _, node := range nodes {
		w.mu.Lock()
		teller := w.tellers[node]
		w.mu.Unlock()
		if teller != nil {
			teller.Appended(events)
		}
	}
}

// want checks what was heard since the last call, each path once.
func (w *world) want(paths ...string) {
	w.t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	slices.Sort(w.heard)
	if got := slices.Compact(w.heard); !slices.Equal(got, paths) {
		w.t.Errorf("heard of %q, want %q", got, paths)
	}
	w.heard = nil
}

func (w *world) wantMissed(want int) {
	w.t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.missed != want {
		w.t.Errorf("changes were missed %d times, want %d", w.missed, want)
	}
	w.missed = 0
}

var all = []string{"a", "b", "c"}

func TestChangesAreToldAtOnce(t *testing.T) {
	listening(t, []string{"orders/*/new", "one"}, func(w *world) {
		w.append(all, "v1/one", "v1/two", "v1/orders/7/new", "other/one")
		w.want("one", "orders/7/new")
	})
}

// A node had all groups for long, and drops a replica.
func TestANodeThatDropsAReplicaListensSoon(t *testing.T) {
	listening(t, []string{"one"}, func(w *world) {
		w.setWhole(true)
		time.Sleep(2*expiry + lookEvery/2)
		w.append(all, "v1/one")
		w.want()
		w.setWhole(false)
		time.Sleep(2 * lookEvery)
		w.wantMissed(1)
		w.append(all, "v1/one")
		w.want("one")
	})
}

func (w *world) setWhole(whole bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.whole = whole
}

func TestNewPatternsAreCoveredAtOnce(t *testing.T) {
	listening(t, []string{"one"}, func(w *world) {
		w.append(all, "v1/two") // muted until somebody wants to know
		w.want()
		w.mu.Lock()
		w.patterns = []string{"one", "two"}
		w.mu.Unlock()
		w.listener.Cover(w.ctx)
		w.append(all, "v1/one", "v1/two")
		w.want("one", "two")
		w.wantMissed(0)
	})
}

func TestManyChangesShareMessages(t *testing.T) {
	listening(t, []string{"**"}, func(w *world) {
		for range 1000 {
			w.append(all[:1], "v1/one")
			time.Sleep(time.Millisecond)
		}
		w.want("one")
		if w.messages > 60 {
			t.Errorf("%d messages in a second", w.messages)
		}
	})
}

// TestOneNodeMayBeAway restarts one node after the other: the other replicas tell.
func TestOneNodeMayBeAway(t *testing.T) {
	listening(t, []string{"one"}, func(w *world) {
		for _, node := range all {
			w.stop(node)
			w.append(all, "v1/one")
			w.want("one")
			time.Sleep(time.Minute)
			w.start(node)
			time.Sleep(2 * renewEvery)
			w.append([]string{node}, "v1/one")
			w.want("one")
		}
		w.wantMissed(0)
	})
}

func TestTwoNodesAwayMeanMissedChanges(t *testing.T) {
	listening(t, []string{"one"}, func(w *world) {
		w.stop("a")
		w.stop("b")
		time.Sleep(time.Minute)
		w.wantMissed(0) // nobody has come back who could have more to tell
		w.start("a")
		time.Sleep(2 * renewEvery)
		w.wantMissed(1)
		w.start("b")
		time.Sleep(2 * renewEvery)
		w.wantMissed(0)
	})
}

// TestUndeliveredNewsIsKept while the node goes on asking.
func TestUndeliveredNewsIsKept(t *testing.T) {
	listening(t, []string{"*"}, func(w *world) {
		w.deaf = true
		w.append(all, "v1/one")
		time.Sleep(10 * time.Second)
		w.append(all, "v1/two")
		w.want()
		w.mu.Lock()
		w.deaf = false
		w.mu.Unlock()
		time.Sleep(2 * retryPause)
		w.want("one", "two")
		w.wantMissed(0)
	})
}

func TestNodesThatAskNoMoreAreForgotten(t *testing.T) {
	listening(t, []string{"*"}, func(w *world) {
		w.mu.Lock()
		w.patterns = nil
		w.mu.Unlock()
		time.Sleep(3 * expiry)
		w.append(all, "v1/one")
		w.want()
		if n := w.tellers["a"].count.Load(); n != 0 {
			t.Errorf("%d nodes listen", n)
		}
	})
}

// TestAChangeCostsLittle begins and ends one of many subscriptions after the other.
func TestAChangeCostsLittle(t *testing.T) {
	listening(t, nil, func(w *world) {
		follow := func(from, to int) {
			w.mu.Lock()
			w.patterns = nil
			for i := from; i < to; i++ {
				w.patterns = append(w.patterns, fmt.Sprint("s/", i))
			}
			w.mu.Unlock()
			w.listener.Cover(w.ctx)
			w.append(all, stream.Name(fmt.Sprint("v1/s/", to-1)), stream.Name(fmt.Sprint("v1/s/", to)))
			time.Sleep(2 * newsPause)
			w.want(fmt.Sprint("s/", to-1))
		}
		const count = 100
		for i := 1; i <= count; i++ {
			follow(0, i)
		}
		for i := range count - 1 {
			follow(i, count)
		}
		if each := w.keys / len(all); each > 4*count {
			t.Errorf("each node was told %d keys", each)
		}
		w.wantMissed(1) // at the beginning
	})
}
