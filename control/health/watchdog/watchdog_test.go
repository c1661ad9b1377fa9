package watchdog_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/health/watchdog"
	"ursula/control/placement"
	"ursula/integration/lib/testtier"
)

const _ = testtier.RaceSkipsSlow

// world is some nodes in virtual time. Each disk runs only the probes.
type world struct {
	mu    sync.Mutex
	nodes map[string]*node
	trip  func(from, to string) time.Duration // nil: a millisecond
	cut   string                              // disconnected directions, such as "31 32"
}

type node struct {
	*watchdog.Watchdog
	w  *world
	id string

	// These are guarded by world.mu.
	syncTakes     time.Duration
	syncing       time.Time // zero while no sync is in progress
	syncs         int64
	syncTime      time.Duration
	dead, earlier bool // dead refuses connections; earlier does not know the call
	failure       error
	successors    []string
	resigned      string
}

// inWorld runs a test on nodes "1" to count, which have been running for a minute. Their ticks are
// out of step.
func inWorld(t *testing.T, count int, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{nodes: map[string]*node{}}
		for i := range count {
			id := fmt.Sprint(i + 1)
			w.nodes[id] = &node{w: w, id: id, syncTakes: time.Millisecond}
		}
		for _, n := range w.nodes {
			o := watchdog.Options{Disk: n, Probe: n.probe, Log: slog.New(slog.DiscardHandler),
				Space: func() (placement.Volume, string) { return placement.Volume{}, "" }}
			if count > 1 {
				o.Cluster = n
			}
			started := watchdog.Start(o)
			w.change(func() { n.Watchdog = started })
			defer n.Close()
			time.Sleep(930 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		defer w.syncsTake(0, "123456789")
		test(w)
	})
}

func (w *world) change(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

func (w *world) syncsTake(d time.Duration, ids string) {
	w.change(func() {
		for id, n := range w.nodes {
			if strings.Contains(ids, id) {
				n.syncTakes = d
			}
		}
	})
}

// during returns each flag, as node:flag, that holds at some moment of the next d.
func (w *world) during(d time.Duration) string {
	var seen []string
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		for id, n := range w.nodes {
			for _, flag := range n.Health().Flags() {
				if flag.Holds && !slices.Contains(seen, id+":"+flag.Name) {
					seen = append(seen, id+":"+flag.Name)
				}
			}
		}
	}
	slices.Sort(seen)
	return strings.Join(seen, " ")
}

func (w *world) want(t *testing.T, after, during time.Duration, want string) {
	t.Helper()
	time.Sleep(after)
	if got := w.during(during); got != want {
		t.Errorf("after %v, for %v: %q, want %q", after, during, got, want)
	}
}

func (n *node) probe() (err error) {
	n.w.change(func() { n.syncing, err = time.Now(), n.failure })
	for done := false; !done; {
		time.Sleep(10 * time.Millisecond)
		n.w.change(func() {
			if took := time.Since(n.syncing); took >= n.syncTakes {
				n.syncing, n.syncs, n.syncTime, done = time.Time{}, n.syncs+1, n.syncTime+took, true
			}
		})
	}
	return err
}

func (n *node) Stall() (stall time.Duration) {
	n.w.change(func() {
		if !n.syncing.IsZero() {
			stall = time.Since(n.syncing)
		}
	})
	return stall
}

func (n *node) Syncs() (count int64, total time.Duration) {
	n.w.change(func() { count, total = n.syncs, n.syncTime })
	return count, total
}

func (n *node) Connected() map[string]bool {
	connected := map[string]bool{}
	n.w.change(func() {
		for id, peer := range n.w.nodes {
			if peer != n {
				connected[id] = !peer.dead && !strings.Contains(n.w.cut, n.id+id)
			}
		}
	})
	return connected
}

func (n *node) Poll(ctx context.Context, id string, poll watchdog.Poll) (watchdog.Vitals, error) {
	var peer node
	trip := time.Millisecond
	n.w.change(func() {
		if peer = *n.w.nodes[id]; n.w.trip != nil {
			trip += n.w.trip(n.id, id)
		}
		peer.dead = peer.dead || n.dead || strings.Contains(n.w.cut, n.id+id)
	})
	if peer.Watchdog == nil || peer.dead || peer.earlier {
		return watchdog.Vitals{}, errors.New("refused")
	}
	select {
	case <-time.After(trip):
		return peer.Vitals(n.id, poll), nil
	case <-ctx.Done():
		return watchdog.Vitals{}, ctx.Err()
	}
}

func (n *node) Suspend(successors []string) {
	n.w.change(func() { n.successors = slices.Sorted(slices.Values(successors)) })
}
func (n *node) Resigned(peer string) { n.w.change(func() { n.resigned = peer }) }
func (n *node) Changed()             {}

func (w *world) wantSuccessors(t *testing.T, id string, want ...string) {
	t.Helper()
	w.change(func() {
		if got := w.nodes[id].successors; !slices.Equal(got, want) {
			t.Errorf("successors of %s: %v, want %v", id, got, want)
		}
	})
}

func TestOneHungDisk(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.syncsTake(time.Hour, "2")
		w.want(t, 0, 1500*time.Millisecond, "")
		w.want(t, 2*time.Second, time.Second, "2:disk_stalled 2:suspended")
		w.wantSuccessors(t, "2", "1", "3")
		w.change(func() {
			if w.nodes["1"].resigned != "2" || w.nodes["3"].resigned != "2" {
				t.Error("the peers have not heard of the resignation")
			}
			w.nodes["3"].dead = true
		})
		time.Sleep(time.Second)
		w.wantSuccessors(t, "2", "1")
		w.change(func() { w.nodes["3"].dead = false })
		w.syncsTake(0, "2")
		w.want(t, 6*time.Second, 25*time.Second, "2:probation")
		w.wantSuccessors(t, "2")
		w.want(t, 5*time.Second, time.Minute, "")
	})
}

func TestAHungDiskWithNothingToCompare(t *testing.T) {
	for _, count := range []int{1, 3} {
		inWorld(t, count, func(w *world) {
			w.change(func() {
				for _, n := range w.nodes {
					n.earlier = n.id != "1"
				}
			})
			time.Sleep(5 * time.Second)
			w.syncsTake(time.Hour, "1")
			w.want(t, 0, 4500*time.Millisecond, "")
			w.want(t, 2*time.Second, time.Second, "1:disk_stalled 1:suspended")
		})
	}
}

func TestADiskThatFailsCountsAsStalled(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.change(func() { w.nodes["2"].failure = errors.New("input/output error") })
		w.want(t, 4*time.Second, time.Minute, "2:disk_stalled 2:suspended")
		w.change(func() { w.nodes["2"].failure = nil })
		w.want(t, 7*time.Second, time.Second, "2:probation")
	})
}

func TestAllDisksAlike(t *testing.T) {
	testtier.Slow(t)
	for takes, want := range map[time.Duration]string{
		300 * time.Millisecond: "", 3 * time.Second: "", 20 * time.Second: "1:disk_stalled 2:disk_stalled 3:disk_stalled",
	} {
		inWorld(t, 3, func(w *world) {
			for range 3 {
				w.syncsTake(takes, "123")
				w.want(t, 0, 61*time.Second, want)
				w.syncsTake(0, "123")
				if got := w.during(time.Minute); got != "" && got != want {
					t.Errorf("recovering from syncs of %v: %s", takes, got)
				}
			}
		})
	}
}

func TestSlowMembers(t *testing.T) {
	testtier.Slow(t)
	random := rand.New(rand.NewPCG(1, 2))
	around := func(id string, trip func() time.Duration) func(w *world) {
		return func(w *world) {
			w.change(func() {
				w.trip = func(from, to string) time.Duration {
					if id == "" || id == from || id == to || id == from+to || id == to+from {
						return trip()
					}
					return 0
				}
			})
		}
	}
	delay := func() time.Duration { return 400 * time.Millisecond }
	lossy := func() time.Duration {
		return 200 * time.Millisecond * time.Duration(random.IntN(10)/9+random.IntN(10)/9)
	}
	for name, row := range map[string]struct {
		fault func(w *world)
		slow  bool
	}{
		"syncs": {func(w *world) { w.syncsTake(300*time.Millisecond, "2") }, true},
		"delay": {around("2", delay), true},
		"loss":  {around("2", lossy), true},
		"pauses": {func(w *world) {
			w.change(func() {
				w.trip = func(_, to string) time.Duration {
					if to != "2" { // it polls only while it runs
						return 0
					}
					return max(0, 100*time.Millisecond-time.Duration(time.Now().UnixNano())%(200*time.Millisecond))
				}
			})
		}, true},
		"one link":  {around("12", delay), false},
		"all links": {around("", delay), false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, func(w *world) {
				row.fault(w)
				w.want(t, 0, 6*time.Second, "")
				got := strings.TrimPrefix(w.during(time.Minute), "2:probation ")
				if got != map[bool]string{true: "2:slow"}[row.slow] {
					t.Errorf("conditions: %q", got)
				}
				if name == "syncs" || name == "delay" {
					// The slow node must not count as recovered when another node stops.
					w.change(func() { w.nodes["3"].dead = true })
					w.want(t, 0, time.Minute, "2:slow")
				}
			})
		})
	}
}

func TestAFlappingNodeIsNeverHealthy(t *testing.T) {
	testtier.Slow(t)
	for _, takes := range []time.Duration{300 * time.Millisecond, time.Hour} {
		inWorld(t, 3, func(w *world) {
			for i := range 20 {
				w.syncsTake(takes*time.Duration(1-i%2), "2")
				for range 200 {
					time.Sleep(100 * time.Millisecond)
					if i > 0 && w.nodes["2"].Health() == (placement.Health{}) {
						t.Fatalf("syncs of %v: healthy in period %d", takes, i)
					}
				}
			}
		})
	}
}

func TestWhoIsBlamedForAMissingLink(t *testing.T) {
	for name, row := range map[string]struct {
		nodes           int
		cut, slow, want string
	}{
		"one link":                {nodes: 3, cut: "13 31", want: "1:slow 3:slow"},
		"it cannot dial":          {nodes: 3, cut: "31 32", want: "3:slow"},
		"nobody can dial it":      {nodes: 3, cut: "13 23", want: "3:slow"},
		"only one can dial it":    {nodes: 3, cut: "31 32 13", want: "3:slow"},
		"it reaches one of four":  {nodes: 5, cut: "51 15 52 25 53 35", want: "5:slow"},
		"the link of a slow disk": {nodes: 3, cut: "13 31", slow: "3", want: "3:slow"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, row.nodes, func(w *world) {
				if row.slow != "" {
					w.syncsTake(300*time.Millisecond, row.slow)
					time.Sleep(20 * time.Second)
				}
				w.change(func() { w.cut = row.cut })
				w.want(t, 0, 20*time.Second, row.want)
			})
		})
	}
}

func TestRepeatedFailuresAsALeaderCauseAProbation(t *testing.T) {
	for name, fail := range map[string]func(w *world){
		"not kept":  func(w *world) { w.nodes["2"].NotKept() },
		"not taken": func(w *world) { w.nodes["1"].NotTaken("2") },
		"crashed":   func(w *world) { w.nodes["1"].Crashed("2") },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, func(w *world) {
				for range 3 { // one incident
					fail(w)
					time.Sleep(time.Second)
				}
				w.want(t, 0, 5*time.Second, "")
				for _, length := range []time.Duration{30 * time.Second, time.Minute} {
					fail(w)
					time.Sleep(4 * time.Second)
					fail(w) // does not prolong it
					time.Sleep(length - 3*time.Second)
					if h := w.nodes["2"].Health(); h.Unreliable == "" || !h.Probation {
						t.Errorf("near the end of a probation of %v: %+v", length, h.Condition)
					}
					w.want(t, 4*time.Second, time.Second, "")
				}
			})
		})
	}
}

func TestLossesThatMostMembersShareAreNobodysFault(t *testing.T) {
	for losers, want := range map[string]string{"12345": "", "135": "", "24": "2:probation 4:probation"} {
		inWorld(t, 5, func(w *world) {
			for range 2 {
				time.Sleep(15 * time.Second)
				for _, id := range losers {
					w.nodes[string(id)].NotKept()
					time.Sleep(time.Second)
				}
			}
			w.want(t, 0, 10*time.Second, want)
		})
	}
}

func TestASickNodeBlamesNobody(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.syncsTake(300*time.Millisecond, "1")
		time.Sleep(20 * time.Second)
		for range 3 {
			w.nodes["1"].NotTaken("2")
			w.want(t, 0, 5*time.Second, "1:slow")
		}
	})
}
