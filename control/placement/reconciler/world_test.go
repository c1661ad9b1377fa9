package reconciler_test

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/control/placement/reconciler"
)

// How long a new learner takes to get the log, and the cold objects.
const (
	catchUp = 3 * time.Second
	fetch   = 5 * time.Second
)

// downtime is how long a crashed node stays down.
const downtime = 2 * time.Second

// world is a cluster whose Raft is replaced by its outcome. It runs in a synctest
// bubble.
type world struct {
	t         *testing.T
	mu        sync.Mutex
	list      membership.List
	placement placement.Placement

	traits   func(id string) membership.Traits // nil: nodes say nothing of themselves
	groups   []*fakeGroup
	slots    []int      // by group; none: groups do not split
	split    *fakeSplit // the planned split
	running  map[string]*process
	unfit    map[string]string
	recorded map[string]uint64         // feature versions in the data directories
	lost     map[string]placement.Cold // objects that will not come
	cut      map[[2]string]bool        // pairs of a node and a peer that does not answer it

	refusing bool // calls to a node that is down fail at once

	goroutines sync.WaitGroup      // the reconcilers, and the restarts after their crashes
	crashed    map[string]*process // crashed processes whose nodes are due to restart

	changes int  // changes to groups and the member list so far
	crashAt int  // the reconciler that makes this change crashes
	late    bool // the crash comes after the change, not before
}

// process is a node that runs.
type process struct {
	reconciler *reconciler.Reconciler
	stop       context.CancelFunc
	ended      chan struct{}
}

// newWorld is made for node 1, which leads everything once it is started.
func newWorld(t *testing.T, groups int) *world {
	w := &world{t: t, running: map[string]*process{}, unfit: map[string]string{}, recorded: map[string]uint64{}, lost: map[string]placement.Cold{}, cut: map[[2]string]bool{}, crashed: map[string]*process{}}
	for range groups {
		w.groups = append(w.groups, &fakeGroup{
			leader: "1", term: 1, voters: []string{"1"}, since: map[string]time.Time{"1": time.Now().Add(-time.Hour)}, open: map[string]bool{"1": true},
		})
	}
	t.Cleanup(w.end)
	return w
}

func (w *world) end() {
	w.mu.Lock()
	w.crashAt = 0
	clear(w.crashed)
	for id := range w.running {
		w.halt(id)
	}
	w.mu.Unlock()
	w.goroutines.Wait()
}

// start starts a node that is down.
func (w *world) start(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.launch(id)
}

// launch is start for a caller that holds w.mu.
func (w *world) launch(id string) {
	if w.up(id) {
		w.t.Errorf("node %s is started while it runs", id)
		return
	}
	first, err := membership.First("c", len(w.groups), []membership.InitialMember{{ID: "1", Address: address("1"), Disk: "disk-1"}}, time.Now())
	if err != nil {
		w.t.Error(err)
	}
	if id != "1" {
		first = membership.List{}
	}
	p := port{w, id}
	o := reconciler.Options{Self: id, Members: p, Groups: p, Peers: p, Directory: p, First: first, Health: p.Health, Cold: p.Cold}
	if w.traits != nil {
		o.Traits = func() membership.Traits {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.traits(id)
		}
	}
	k := reconciler.New(o)
	ctx, stop := context.WithCancel(context.Background())
	run := &process{k, stop, make(chan struct{})}
	w.running[id] = run
	delete(w.crashed, id)
	w.elect()
	w.goroutines.Go(func() {
		defer close(run.ended)
		k.Run(ctx)
	})
}

// kill ends a node for good, unless the story starts it again. It cancels a pending restart.
func (w *world) kill(id string) {
	w.mu.Lock()
	run := cmp.Or(w.running[id], w.crashed[id])
	delete(w.crashed, id)
	w.halt(id)
	w.mu.Unlock()
	if run != nil {
		<-run.ended
	}
}

// halt takes a node down, without waiting for its goroutine. The caller holds w.mu.
func (w *world) halt(id string) {
	if w.up(id) {
		w.running[id].stop()
	}
	delete(w.running, id)
	w.elect()
}

// crash ends a node in the middle of what it does, and starts it again after downtime. The caller
// holds w.mu, and the node counts as up until the caller has released it.
//
// The story may kill or start the node meanwhile, even at the same instant. Each later step
// therefore checks that it still concerns the crashed process, and acts under the same lock.
func (w *world) crash(id string) {
	run := w.running[id]
	run.stop()
	w.crashed[id] = run
	w.goroutines.Go(func() {
		w.mu.Lock()
		if w.running[id] == run {
			w.halt(id)
		}
		w.mu.Unlock()

		<-run.ended
		time.Sleep(downtime)

		w.mu.Lock()
		defer w.mu.Unlock()
		if w.crashed[id] == run {
			w.launch(id)
		}
	})
}

func (w *world) elect() {
	for _, g := range w.groups {
		if w.up(g.leader) && slices.Contains(g.voters, g.leader) && w.quorum(g.voters) {
			continue
		}
		g.leader = ""
		for _, id := range g.voters {
			if g.leader == "" && w.up(id) && w.quorum(g.voters) && g.has(id) {
				g.leader = id
				g.term++
			}
		}
	}
}

func (w *world) up(id string) bool { return w.running[id] != nil }

func (w *world) quorum(voters []string) bool {
	n := 0
	for _, id := range voters {
		if w.up(id) {
			n++
		}
	}
	return 2*n > len(voters)
}

// count returns how many changes there were.
func (w *world) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changes
}

// command changes the member list as an operator does.
func (w *world) command(change func(membership.List) (membership.List, error)) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	r, err := change(w.list)
	if err != nil {
		w.t.Fatal(err)
	}
	w.set(r)
}

// set writes a member list. An empty disk must not take a place that a group still
// counts on.
func (w *world) set(r membership.List) {
	for _, m := range w.list.Members {
		next, ok := r.Find(m.ID)
		if m.State == membership.Leaving && (!ok || next.State != membership.Leaving) && w.holds(m.ID) {
			w.t.Errorf("node %s is said to have left and has not", m.ID)
		}
		if next.Disk != m.Disk { // it has gone, or is empty
			for _, g := range w.groups {
				delete(g.open, m.ID)
			}
		}
	}
	w.list = r
}

func (w *world) holds(id string) bool {
	return slices.ContainsFunc(w.groups, func(g *fakeGroup) bool { return slices.Contains(g.members(), id) })
}

func address(id string) string { return "host-" + id + ":1" }
