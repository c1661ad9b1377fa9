package reconciler_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/core/base/feature"
	"ursula/integration/lib/testtier"
)

// sharing has all nodes put their cold objects into one store.
func sharing(t *testing.T, groups int) *world {
	w := newWorld(t, groups)
	w.traits = func(id string) membership.Traits {
		return membership.Traits{Zone: "zone-" + id, Store: "s3://a", Replicas: 3, Splits: true, FeatureVersion: feature.Oldest}
	}
	return w
}

func (w *world) joins(ids ...string) {
	for _, id := range ids {
		w.start(id)
		w.command(func(r membership.List) (membership.List, error) {
			return r.Add(membership.Peer{ID: id, Address: address(id)}, time.Now())
		})
		w.command(func(r membership.List) (membership.List, error) {
			return r.Join(membership.Peer{ID: id, Address: address(id)}, fmt.Sprintf("disk-%s-of-%d", id, r.Version), w.traits(id))
		})
	}
}

// spread says that these nodes are the active members, and that each group is on three of them,
// which are those of the placement, and on no other node.
func (w *world) spread(ids ...string) func() bool {
	return func() bool {
		has := map[string]int{}
		for i, g := range w.groups {
			voters := slices.SortedFunc(slices.Values(g.voters), membership.CompareIDs)
			if want := w.placement.Of(uint32(i), nil); !slices.Equal(voters, want) || len(want) < 3 || len(g.learners) > 0 || g.leader == "" {
				return false
			}
			for id := range g.open {
				if !slices.Contains(voters, id) {
					return false
				}
				has[id]++
			}
		}
		for _, id := range ids {
			if m, _ := w.list.Find(id); m.State != membership.Active || has[id] == 0 {
				return false
			}
			delete(has, id)
		}
		return len(has) == 0 && len(w.list.Members) >= len(ids)
	}
}

// growWide is the growth from one node to six: the first three have every group, and then
// each gives some up.
func growWide(w *world) {
	w.start("1")
	w.await("the first list", w.settled("1"))
	w.joins("2", "3")
	w.await("three nodes", w.settled("1", "2", "3"))
	if w.placement.Groups != nil {
		w.t.Errorf("three nodes have the placement %+v", w.placement)
	}
	w.joins("4", "5", "6")
	w.await("groups on three of six nodes", w.spread("1", "2", "3", "4", "5", "6"))
}

func TestGroupsSpreadOverAGrowingCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { growWide(sharing(t, 20)) })
}

// A newcomer is a member as soon as it has come, and opens no replica but those of its share.
func TestAFourthNodeGetsItsShareOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := sharing(t, 20)
		w.start("1")
		w.await("the first list", w.settled("1"))
		w.joins("2", "3")
		w.await("three nodes", w.settled("1", "2", "3"))
		w.joins("4")
		most := 0
		w.await("groups on three of four nodes", func() bool {
			opened := 0
			for _, g := range w.groups {
				if g.open["4"] {
					opened++
				}
			}
			most = max(most, opened)
			return w.spread("1", "2", "3", "4")()
		})
		if most > 16 {
			t.Errorf("node 4 opened %d replicas of 20", most)
		}
	})
}

func TestANodeHandsItsGroupsOverBeforeItLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := sharing(t, 20)
		growWide(w)
		w.command(func(r membership.List) (membership.List, error) { return r.Remove("2", time.Now()) })
		w.await("node 2 has left", func() bool { return len(w.list.Members) == 5 && w.spread("1", "3", "4", "5", "6")() })
	})
}

// A member that is silent for long is replaced in its groups. It stays a member, and gives up
// what it had when it is back.
func TestTheGroupsOfASilentNodeGetOthers(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := sharing(t, 20)
		growWide(w)
		before := w.placement.Version
		w.kill("2")
		time.Sleep(9 * time.Minute)
		if w.placement.Version != before {
			t.Errorf("the placement changed after less than 10 minutes: %d, %d", before, w.placement.Version)
		}
		time.Sleep(time.Minute)
		w.await("the others have its groups", func() bool {
			for _, g := range w.groups {
				if slices.Contains(g.voters, "2") || len(g.voters) < 3 {
					return false
				}
			}
			return true
		})
		w.start("2")
		w.await("node 2 has a share again", w.spread("1", "2", "3", "4", "5", "6"))
	})
}

// With as many members as replicas, every member has every group again.
func TestASmallClusterHasEveryGroupEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := sharing(t, 6)
		growWide(w)
		for i, id := range []string{"2", "4", "6"} {
			w.command(func(r membership.List) (membership.List, error) { return r.Remove(id, time.Now()) })
			w.await("node "+id+" has left", func() bool { return len(w.list.Members) == 5-i })
		}
		w.await("three nodes", func() bool { return w.settled("1", "3", "5")() && w.placement.Groups == nil })
		w.joins("7")
		w.await("four nodes", w.spread("1", "3", "5", "7"))
	})
}

// All nodes restart with another --replicas. While they differ, the lowest counts.
func TestMoreReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := sharing(t, 6)
		w.start("1")
		w.await("the first list", w.settled("1"))
		w.joins("2", "3", "4", "5")
		spread := w.spread("1", "2", "3", "4", "5")
		w.await("groups on three of five nodes, and the first one on all", func() bool { return spread() && len(w.placement.Of(0, nil)) == 5 })
		configure := func(traits func(id string) membership.Traits) (version uint64) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.traits = traits
			return w.placement.Version
		}
		before := configure(func(id string) membership.Traits {
			t := membership.Traits{Zone: "zone-" + id, Store: "s3://a", Replicas: 5}
			if id == "5" {
				t.Replicas = 3
			}
			return t
		})
		time.Sleep(time.Minute)
		if now := configure(func(string) membership.Traits { return membership.Traits{Store: "s3://a", Replicas: 5} }); now != before {
			t.Errorf("the placement has version %d, and had %d", now, before)
		}
		w.await("every group everywhere", func() bool {
			return w.settled("1", "2", "3", "4", "5")() && w.placement.Groups == nil
		})
	})
}

func TestAReconcilerMayCrashWhileGroupsMove(t *testing.T) {
	testtier.Slow(t)
	for _, late := range []bool{false, true} {
		for at, crashed := 1, true; crashed && !t.Failed(); at++ {
			synctest.Test(t, func(t *testing.T) {
				w := sharing(t, 2)
				w.crashAt, w.late = at, late
				growWide(w)
				crashed = w.count() >= at
			})
		}
	}
}
