package reconciler_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/core/base/feature"
)

// awaitVoting returns when a node would become ready.
func (w *world) awaitVoting(id string, newDisk bool) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	defer cancel()
	last := ""
	if err := w.running[id].reconciler.AwaitVoting(ctx, newDisk, func(step string) { last = step }); err != nil {
		w.t.Fatalf("node %s is still %s", id, last)
	}
}

// A node is evicted as soon as the replaced one is ready, so every group must have three voters by
// then.
func TestAReplacedNodeIsReadyOnceGroupsTolerateAFailure(t *testing.T) {
	for name, create := range map[string]func(*testing.T) *world{
		"without a shared store": func(t *testing.T) *world { w := newWorld(t, 6); grow(w); return w },
		"with a shared store": func(t *testing.T) *world {
			w := sharing(t, 6)
			w.start("1")
			w.await("the first list", w.settled("1"))
			w.joins("2", "3")
			w.await("three nodes", w.settled("1", "2", "3"))
			return w
		},
		"with spread groups": func(t *testing.T) *world { w := sharing(t, 20); growWide(w); return w },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := create(t)
				w.kill("2")
				w.command(func(r membership.List) (membership.List, error) {
					return r.Replace("2", membership.Peer{ID: "2", Address: address("2")}, time.Now())
				})
				w.await("the old disk has left", func() bool {
					m, _ := w.list.Find("2")
					return m.State == membership.Joining
				})
				w.start("2")
				w.command(func(r membership.List) (membership.List, error) {
					other, _ := r.Find("1")
					other.FeatureVersion = feature.Oldest
					return r.Join(membership.Peer{ID: "2", Address: address("2")}, "new disk", other.Traits)
				})
				w.awaitVoting("2", true)
				w.mu.Lock()
				defer w.mu.Unlock()
				for id, g := range w.groups {
					if len(g.voters) < 3 {
						t.Errorf("group %d has the voters %v", id, g.voters)
					}
				}
			})
		})
	}
}

func TestARestartedVoterIsReadyOnceItHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6)
		grow(w)
		w.kill("3")
		w.mu.Lock()
		behind := slices.IndexFunc(w.groups, func(g *fakeGroup) bool { return g.leader == "1" })
		w.groups[behind].since["3"] = time.Now()
		w.mu.Unlock()
		w.start("3")
		w.awaitVoting("3", false)
		w.mu.Lock()
		defer w.mu.Unlock()
		if !w.groups[behind].has("3") {
			t.Error("node 3 is ready without the log")
		}
	})
}

func TestARolloutIsBlockedWhileANodeIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6)
		grow(w)
		blocked := func(id string) string { return w.running[id].reconciler.RolloutBlocked() }
		w.kill("1")
		for _, id := range []string{"2", "3"} {
			w.kill(id)
			w.start(id)
		}
		w.awaitVoting("2", false)
		w.awaitVoting("3", false)
		if why := blocked("3"); !strings.Contains(why, "no quorum while node 2 restarts") {
			t.Errorf("node 3 says %q", why)
		}
		if why := blocked("2"); why != "" {
			t.Errorf("the first running node says %q", why)
		}
		w.start("1")
		w.awaitVoting("1", false)
		time.Sleep(3 * time.Second)
		if why := blocked("3"); why != "" {
			t.Errorf("with all nodes running: %s", why)
		}
	})
}

// An idle group's log does not show that a replica would refuse the next entry.
func TestTheCurrentStatusShowsWhoHasBecomeUnfit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6)
		grow(w)
		synctest.Wait()
		w.mu.Lock()
		w.unfit["3"] = "disk pressure"
		w.mu.Unlock()
		if m, _ := w.running["1"].reconciler.CurrentStatus().Member("3"); m.Health.Unfit == "" {
			t.Error("node 3 counts as fit until the next round")
		}
	})
}
