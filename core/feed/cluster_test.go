package feed_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/feed"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// world is a model of three nodes with real feeds, and an edge that follows them. Each entry of a
// group's log is one event. Replicas apply entries when the test says so.
type world struct {
	store.Reader
	t    *testing.T
	edge *feed.Feed
	bus  interests

	mu      sync.Mutex
	rand    *rand.Rand
	streams map[stream.Name]stream.Event // the committed states
	lastID  uint64
	groupOf map[stream.Name]uint32
	logs    [][]stream.Event // by group
	leaders []int            // by group
	nodes   [3]*modelNode
	splitAt time.Time // time of the newest split
	faults  float64   // the chance that a hint or a call goes wrong
	noBus   bool
	calls   int
	bytes   int // total size of requests and answers
}

type modelNode struct {
	feed     *feed.Feed
	serve    func(context.Context, string, []byte) ([]byte, error)
	replicas map[uint32]*feed.Replica
	down     bool
}

func inWorld(t *testing.T, seed uint64, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, edge: feed.New(feed.Options{}), rand: rand.New(rand.NewPCG(seed, 22)),
			streams: map[stream.Name]stream.Event{}, groupOf: map[stream.Name]uint32{},
			logs: make([][]stream.Event, 2), leaders: []int{0, 1},
		}
		for i := range w.nodes {
			w.restart(i)
		}
		defer time.Sleep(time.Minute) // for late hints and calls
		defer run(t, w.edge, feed.Cluster{
			Self: "edge", Nodes: func() []string { return []string{"0", "1", "2"} }, Leaders: w, Bus: &w.bus, Sync: w.sync,
			Groups: w.groups, Has: func(stream.Name) bool { return false }, HasAll: func() bool { return false },
		})()
		test(w)
	})
}

func (w *world) do(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// restart gives a node a new feed, and replicas from a snapshot. Like the other changes, it needs
// w.mu.
func (w *world) restart(i int) {
	n := &modelNode{feed: feed.New(feed.Options{}), replicas: map[uint32]*feed.Replica{}}
	n.serve = n.feed.Serve(feed.Node{ID: fmt.Sprint(i), Send: w.hint, Replicas: func() (all []feed.Replica) {
		w.do(func() {
			for g, r := range n.replicas {
				all = append(all, feed.Replica{Group: g, Leads: w.leaders[g] == i, Restored: r.Restored, Begun: max(r.Begun, r.Applied), Applied: r.Applied})
			}
		})
		return all
	}})
	w.nodes[i] = n
	for g := range w.logs {
		w.restore(i, uint32(g))
	}
}

func (w *world) restore(i int, g uint32) {
	end := uint64(len(w.logs[g]))
	w.nodes[i].replicas[g] = &feed.Replica{Restored: end, Applied: end}
}

// apply lets a replica catch up.
func (w *world) apply(i int, g uint32) {
	for r := w.nodes[i].replicas[g]; r.Applied < uint64(len(w.logs[g])); r.Applied++ {
		w.nodes[i].feed.Publish(w.logs[g][r.Applied : r.Applied+1])
	}
}

func (w *world) elect(i int, g uint32) {
	w.apply(i, g)
	w.leaders[g] = i
}

// split moves a stream to a new group.
func (w *world) split(name stream.Name) {
	g := uint32(len(w.logs))
	w.splitAt = time.Now()
	w.logs, w.leaders, w.groupOf[name] = append(w.logs, nil), append(w.leaders, w.rand.IntN(3)), g
	for i := range w.nodes {
		w.restore(i, g)
	}
}

func (w *world) groups() (all []uint32) {
	w.do(func() {
		for g := range w.logs {
			all = append(all, uint32(g))
		}
	})
	return all
}

// change commits the next change of a stream: its creation, an append, its closure or its deletion.
func (w *world) change(name stream.Name, op int) {
	e, exists := w.streams[name]
	switch e.From, e.Data = e.To, nil; {
	case !exists || e.Gone:
		w.lastID++
		e = stream.Event{Name: name, ID: w.lastID}
	case e.Closed || op == 1:
		e.Gone, e.Closed = true, false
	case op == 2:
		e.Closed = true
	default:
		e.To, e.Data = e.To+1, []byte("x")
	}
	g, ok := w.groupOf[name]
	if !ok {
		g = uint32(name[len(name)-1] % 2)
	}
	w.streams[name], w.logs[g] = e, append(w.logs[g], e)
	w.apply(w.leaders[g], g)
	w.hint(&e)
}

func (w *world) fault() bool { return w.rand.Float64() < w.faults }

// hint loses, repeats and delays events.
func (w *world) hint(event *stream.Event) {
	e := *event
	if _, wanted := w.bus.Load(e.Name); !wanted || w.noBus || w.fault() {
		return
	}
	for again := true; again; again = w.fault() {
		time.AfterFunc(time.Duration(w.faults*float64(w.rand.IntN(2000)))*time.Millisecond, func() { w.edge.Hint(&e) })
	}
}

var errLost = errors.New("no answer")

// sync loses answers, and carries out requests after their caller has given up.
func (w *world) sync(ctx context.Context, node string, request []byte) ([]byte, error) {
	var n modelNode
	var late, lost bool
	var delay time.Duration
	w.do(func() {
		n, late, lost = *w.nodes[node[0]-'0'], w.rareFault(), w.rareFault()
		delay = time.Duration(w.faults*float64(w.rand.IntN(500))) * time.Millisecond
	})
	switch {
	case n.down:
		return nil, errLost
	case late:
		time.AfterFunc(4*delay, func() { n.serve(ctx, "edge", request) })
		return nil, errLost
	}
	time.Sleep(delay)
	answer, err := n.serve(ctx, "edge", request)
	time.Sleep(delay)
	w.do(func() { w.calls, w.bytes = w.calls+1, w.bytes+len(request)+len(answer) })
	if lost {
		return nil, errLost
	}
	return answer, err
}

// Head implements store.Reader.
func (w *world) Head(_ context.Context, name stream.Name) (info stream.Info, err error) {
	w.do(func() {
		e, ok := w.streams[name]
		if info = (stream.Info{Name: name, ID: e.ID, Tail: e.To, Closed: e.Closed}); !ok || e.Gone {
			info, err = stream.Info{}, stream.ErrNotFound
		}
	})
	return info, err
}

// Read implements store.Reader. It returns no bytes, so readers read the stream themselves.
func (w *world) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	info, err := w.Head(ctx, name)
	if err != nil {
		return nil, err
	}
	return store.NewPage(ctx, info, info.Tail, store.Piece{}, nil, r.Max)
}

// states are the streams that exist, as text.
func states(streams map[stream.Name]stream.Event, prefix string) (all []string) {
	for name, e := range streams {
		if strings.HasPrefix(string(name), prefix) && !e.Gone {
			all = append(all, fmt.Sprint(name, " ", e.ID, " ", e.To, " ", e.Closed))
		}
	}
	slices.Sort(all)
	return all
}

// mirror is a slow consumer that keeps the states of the streams under a prefix.
type mirror struct {
	prefix string
	mu     sync.Mutex
	view   map[stream.Name]stream.Event
	gaps   int
}

func (w *world) mirror(prefix string, limit int, pause time.Duration) *mirror {
	m, queue := &mirror{prefix: prefix}, feed.NewQueue(limit)
	follower := w.edge.Follow(queue)
	follower.Add(feed.Prefix(prefix))
	list := func() { w.do(func() { m.view = maps.Clone(w.streams) }) }
	ctx := w.t.Context()
	go func() {
		follower.Await(ctx)
		for gap, changes := true, map[stream.Name]stream.Event(nil); ; changes, gap = queue.Take() {
			m.mu.Lock()
			if gap {
				m.gaps++
				list()
			}
			for name, e := range changes {
				if old := m.view[name]; feed.Supersedes(&e, &old) {
					m.view[name] = e
				}
			}
			m.mu.Unlock()
			time.Sleep(pause)
			select {
			case <-queue.Signal():
			case <-ctx.Done():
				return
			}
		}
	}()
	return m
}

func (w *world) check(m *mirror) (gaps int) {
	w.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	var want []string
	w.do(func() { want = states(w.streams, m.prefix) })
	if got := states(m.view, m.prefix); !slices.Equal(got, want) {
		w.t.Fatalf("prefix %q: the follower has %q, want %q", m.prefix, got, want)
	}
	return m.gaps
}

// reader follows one stream as a live reader does.
func (w *world) reader(name stream.Name) *mirror {
	m := &mirror{prefix: string(name), view: map[stream.Name]stream.Event{}}
	watch, err := w.edge.Watch(name)
	if err != nil {
		w.t.Fatal(err)
	}
	ctx := w.t.Context()
	go func() {
		for {
			watch.Mark()
			m.mu.Lock()
			w.do(func() { m.view[name] = w.streams[name] })
			if m.view[name].ID == 0 {
				clear(m.view)
			}
			m.mu.Unlock()
			select {
			case <-watch.Changed():
			case <-ctx.Done():
				return
			}
		}
	}()
	return m
}

// deletions is a consumer like an edge's cache.
type deletions struct {
	mu    sync.Mutex
	ended map[stream.Name]uint64
	gap   time.Time
}

func (d *deletions) Changed(e *stream.Event) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended[e.Name] = max(d.ended[e.Name], e.ID)
}

func (d *deletions) Gap() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.gap = time.Now()
}

// TestFollowersReachTheFinalState has followers begin at any time, while hints are lost, repeated
// and reordered, calls fail, nodes restart, replicas lag or are restored, leaders change and groups
// split. While the feed is current, no deletion that is older than a second may be unknown.
func TestFollowersReachTheFinalState(t *testing.T) {
	for seed := range testtier.Seeds(150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inWorld(t, seed, func(w *world) {
				r := rand.New(rand.NewPCG(seed, 1))
				w.do(func() { w.faults, w.noBus = []float64{0, 0.1, 0.5}[seed%3], seed%5 == 0 })
				cache := &deletions{ended: map[stream.Name]uint64{}}
				w.edge.Follow(cache).Add(feed.Deletions)
				deleted := map[*stream.Event]time.Time{}
				var followers []*mirror
				for range 120 {
					name := stream.Name(fmt.Sprintf("b/%c/%d", 'a'+r.IntN(3), r.IntN(4)))
					switch r.IntN(30) {
					case 0:
						followers = append(followers, w.mirror(string(name[:r.IntN(len(name)+1)]), 1+r.IntN(12), time.Duration(r.IntN(1000))*time.Millisecond))
					case 1:
						followers = append(followers, w.reader(name))
					}
					w.do(func() {
						if e := w.step(r, name); e != nil {
							deleted[e] = time.Now()
						}
					})
					pass(time.Duration(r.IntN(3)*r.IntN(100)) * time.Millisecond)
					for e, at := range deleted {
						if w.edge.Current() && time.Since(at) > time.Second && cache.ended[e.Name] < e.ID && cache.gap.Before(at) {
							w.t.Fatalf("the feed is current, and has not reported %+v", e)
						}
					}
				}
				w.do(func() {
					w.faults = 0
					for _, n := range w.nodes {
						n.down = false
					}
				})
				pass(5 * time.Second)
				for _, m := range followers {
					w.check(m)
				}
				if !w.edge.Current() {
					t.Error("the feed is not current")
				}
			})
		})
	}
}

// step makes one random change. It returns the event if that was a deletion in a group that the
// edge must know by now.
func (w *world) step(r *rand.Rand, name stream.Name) *stream.Event {
	node, g := r.IntN(3), uint32(r.IntN(len(w.logs)))
	switch r.IntN(40) {
	case 0:
		w.restart(node)
	case 1, 2:
		w.restore(node, g)
	case 3, 4, 5, 6:
		w.elect(node, g)
	case 7, 8:
		w.apply(node, g)
	case 9:
		w.nodes[node].down = !w.nodes[node].down
	case 10:
		w.split(name)
	default:
		if w.change(name, r.IntN(5)); w.streams[name].Gone && time.Since(w.splitAt) > time.Second {
			return new(w.streams[name])
		}
	}
	return nil
}

// A gap makes every subscription of a node list its streams, so a rolling restart must not cause
// any.
func TestFailoverIsNoGap(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		m := w.mirror("b/", 100, 0)
		pass(time.Second)
		before := w.check(m)
		for i := range w.nodes {
			w.do(func() {
				w.change("b/0", 0)
				w.change("b/1", 0)
				w.nodes[i].down = true
				w.elect((i+1)%3, 0)
				w.elect((i+1)%3, 1)
			})
			pass(2 * time.Second)
			if !w.edge.Current() {
				t.Error("the feed is not current with one node down")
			}
			w.do(func() { w.restart(i) })
			pass(time.Second)
		}
		if gaps := w.check(m) - before; gaps != 0 {
			t.Errorf("%d gaps", gaps)
		}
	})
}

func TestADeposedLeaderAloneIsNotCurrent(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.do(func() { w.leaders = []int{0, 0} })
		w.mirror("b/", 100, 0)
		pass(time.Second)
		w.do(func() { w.nodes[1].down, w.nodes[2].down = true, true })
		if pass(time.Second); w.edge.Current() {
			t.Error("the feed is current")
		}
	})
}

func TestChangesInASnapshotOfTheNextLeaderAreAGap(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		m := w.mirror("b/", 100, 0)
		pass(time.Second)
		w.do(func() {
			w.nodes[0].down = true
			w.change("b/0", 0)
			w.restore(2, 0)
			w.elect(2, 0)
		})
		pass(time.Second)
		w.check(m)
	})
}

func TestALogThatGoesBackIsAGap(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		m := w.mirror("b/", 100, 0)
		w.do(func() { w.change("b/0", 0) })
		pass(time.Second)
		w.do(func() {
			w.logs[0], w.streams = nil, map[stream.Name]stream.Event{}
			for i := range w.nodes {
				w.restart(i)
			}
		})
		pass(time.Second)
		w.check(m)
	})
}

// The sessions are open before the restarted nodes have elected a leader.
func TestALogThatGoesBackIsAGapAfterALateElection(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		m := w.mirror("b/", 100, 0)
		w.do(func() { w.change("b/0", 0) })
		pass(time.Second)
		w.do(func() {
			w.logs[0], w.streams, w.leaders[0] = nil, map[stream.Name]stream.Event{}, -1
			for i := range w.nodes {
				w.restart(i)
			}
		})
		pass(time.Second)
		w.do(func() { w.elect(0, 0) })
		pass(time.Second)
		w.check(m)
	})
}

// A session begins while the leader applies an entry, and is lost before it has reported that
// entry.
func TestAnEntryInProgressDoesNotCountAsReported(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.do(func() { w.noBus, w.nodes[0].replicas[0].Begun = true, 1 })
		m := w.mirror("b/", 100, 0)
		pass(time.Second)
		w.do(func() {
			w.change("b/0", 0)
			w.restart(0)
		})
		pass(time.Second)
		w.check(m)
	})
}

func TestANodeSyncsOnlyWhileItLacksAReplica(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		var hasAll atomic.Bool
		hasAll.Store(true)
		node, queue := feed.New(feed.Options{}), feed.NewQueue(10)
		defer run(w.t, node, feed.Cluster{
			Self: "edge", Nodes: func() []string { return []string{"0", "1", "2"} }, Leaders: w, Bus: new(interests), Sync: w.sync,
			Groups: w.groups, Has: func(stream.Name) bool { return false }, HasAll: hasAll.Load,
		})()
		node.Follow(queue).Add(feed.Prefix("b/"))
		expect := func(when string, change func(), wantCalls bool, wantChanges int, wantGap bool) {
			t.Helper()
			calls, _ := w.traffic(change)
			if changes, gap := queue.Take(); (calls > 0) != wantCalls || len(changes) != wantChanges || gap != wantGap {
				t.Errorf("%s: %d calls, changes %v, gap %v", when, calls, changes, gap)
			}
		}
		expect("with all replicas", func() {}, false, 0, false)
		expect("a snapshot without syncs", node.Restored, false, 0, true)
		expect("a replica is dropped", func() { hasAll.Store(false) }, true, 0, true)
		expect("a change elsewhere", func() { w.change("b/0", 0) }, true, 1, false)
		expect("a snapshot with syncs", node.Restored, true, 0, false)
		hasAll.Store(true)
		pass(time.Second)
		expect("the replica is back", func() {}, false, 0, true)
	})
}

func TestManyChangesShareSyncs(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		m := w.mirror("b/", 10_000, 0)
		pass(time.Second)
		w.do(func() { w.calls = 0 })
		for i := range 1000 {
			w.do(func() { w.change(stream.Name(fmt.Sprint("b/", 2*i)), 0) })
			pass(time.Millisecond)
		}
		w.do(func() {
			if most := 41 + 2*5; w.calls > most { // the leader's node is nudged, the others are not
				t.Errorf("%d calls, want at most %d", w.calls, most)
			}
		})
		pass(time.Second)
		w.check(m)
	})
}

func TestANudgeBringsAChangeBeforeTheNextSync(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		m := w.mirror("b/", 100, 0)
		pass(time.Second + 50*time.Millisecond)
		w.do(func() { w.change("b/0", 0) })
		pass(0)
		w.check(m)
	})
}

// traffic returns the calls and their bytes during the next seconds. The interval begins and ends
// between two syncs, so that each is either in it or not.
func (w *world) traffic(change func()) (calls, bytes int) {
	pass(time.Millisecond)
	w.do(func() { w.calls, w.bytes = 0, 0; change() })
	pass(3 * time.Second)
	w.do(func() { calls, bytes = w.calls, w.bytes })
	return calls, bytes
}

func TestTrafficDependsOnlyOnFollowedChanges(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		if calls, _ := w.traffic(func() { w.change("b/0", 0) }); calls != 0 {
			t.Errorf("%d calls without a follower", calls)
		}
		queue := feed.NewQueue(10)
		follower := w.edge.Follow(queue)
		follower.Add(feed.Prefix("b/mine/"))
		follower.Await(w.t.Context())
		calls, bytes := w.traffic(func() {})
		for i := range 10_000 {
			follower.Add(feed.Stream(stream.Name(fmt.Sprint("b/many/", i))))
		}
		follower.Await(w.t.Context())
		if c, b := w.traffic(func() { w.change("b/other/0", 0) }); c != calls || b != bytes {
			t.Errorf("%d calls with %d bytes for 10,000 idle streams, and %d with %d for one prefix", c, b, calls, bytes)
		}
		queue.Take()
		w.traffic(func() { w.change("b/many/9999", 0) })
		if changes, gap := queue.Take(); len(changes) != 1 || gap {
			t.Errorf("changes %v, gap %v", changes, gap)
		}
	})
}

func TestSessionsExpire(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		node := w.nodes[0].feed
		defer run(w.t, node, feed.Cluster{Bus: new(interests), HasAll: func() bool { return true }})()
		follower := w.edge.Follow(feed.NewQueue(1))
		follower.Add(feed.Deletions)
		if pass(time.Minute); node.Sessions() != 1 {
			w.t.Fatal("no session")
		}
		follower.Remove(feed.Deletions)
		if pass(20 * time.Second); node.Sessions() != 0 {
			t.Error("the session stays")
		}
	})
}

func TestASessionThatOverflowsIsAGap(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		m := w.mirror("b/", 1<<20, 0)
		pass(time.Second)
		before := w.check(m)
		w.do(func() {
			w.noBus = true
			for i := range feed.MaxSessionChanges + 1 {
				w.change(stream.Name(fmt.Sprint("b/", 2*i)), 0)
			}
		})
		if pass(time.Second); w.check(m) == before {
			t.Error("no gap")
		}
	})
}

func TestKeysBeyondTheLimitAreStillFollowed(t *testing.T) {
	testtier.Slow(t)
	inWorld(t, 1, func(w *world) {
		others := w.edge.Follow(feed.NewQueue(1))
		for k := range feed.Key(feed.MaxKeys + 2) {
			others.Add(4*k + 1)
		}
		m := w.mirror("b/", 10, 0)
		pass(time.Second)
		w.do(func() { w.change("b/0", 0) })
		pass(time.Second)
		w.check(m)
	})
}

func TestPublishAllocatesNothingForOtherStreams(t *testing.T) {
	f := feed.New(feed.Options{})
	f.Follow(feed.NewQueue(1)).Add(feed.Prefix("b/mine/"), feed.Stream("b/one"), feed.Deletions)
	events := []stream.Event{{Name: "b/other/0", ID: 1}}
	if n := testing.AllocsPerRun(100, func() { f.Publish(events) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// rareFault is true when two draws of fault in a row are.
func (w *world) rareFault() bool {
	if !w.fault() {
		return false
	}
	return w.fault()
}

func TestAnUnusedFeedDoesNotPollTheReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer run(t, feed.New(feed.Options{}), feed.Cluster{Self: "1", Bus: new(interests), HasAll: func() bool {
			t.Error("the replicas were polled")
			return true
		}})()
		time.Sleep(5 * time.Second)
	})
}
