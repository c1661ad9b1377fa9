package reconciler_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/integration/lib/testtier"
)

// fakeSplit is the plan of a split, which the leader of the group carries out.
type fakeSplit struct {
	group uint32
	all   bool
	ready time.Time // when the voters finish preparing
}

// Slots also does what the node's leaders do when they read the map of slots.
func (p port) Slots() placement.Slots {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	if s := p.w.split; s != nil && !time.Now().Before(s.ready) && p.w.up(p.id) && p.w.groups[s.group].leader == p.id {
		p.w.carryOut(*s)
	}
	slots := placement.Slots{Of: slices.Clone(p.w.slots), Into: make([]uint32, len(p.w.slots))}
	if s := p.w.split; s != nil {
		slots.Into[s.group] = uint32(len(p.w.slots) - 1)
	}
	return slots
}

func (p port) Split(_ context.Context, group uint32, all bool) error {
	return p.do(func() error {
		if p.w.split != nil {
			p.w.t.Errorf("group %d splits while group %d does", group, p.w.split.group)
			return nil
		}
		p.w.split = &fakeSplit{group: group, all: all}
		p.w.slots = append(p.w.slots, 0)
		return nil
	})
}

// carryOut has a new group begin on the nodes of the old one.
func (w *world) carryOut(s fakeSplit) {
	given := w.slots[s.group] / 2
	if s.all {
		given = w.slots[s.group]
	}
	w.slots[s.group] -= given
	w.slots[len(w.slots)-1] = given
	w.groups = append(w.groups, w.groups[s.group].clone())
	w.split = nil
}

// A cluster of six gets four groups for each node, and the member list a group without streams.
func TestAGrowingClusterSplitsItsGroups(t *testing.T) {
	testtier.Slow(t)
	for _, at := range []int{0, 30, 60, 90, 120} { // the change at which a reconciler crashes
		synctest.Test(t, func(t *testing.T) {
			w := sharing(t, 3)
			w.slots, w.crashAt = []int{64, 64, 64}, at
			growWide(w)
			w.await("25 groups on three of six nodes", func() bool {
				return len(w.groups) == 25 && w.slots[0] == 0 && w.split == nil && w.spread("1", "2", "3", "4", "5", "6")()
			})
			total := 0
			for _, slots := range w.slots {
				total += slots
			}
			if total != 3*64 || slices.Contains(w.slots[1:], 0) {
				t.Errorf("the groups have %v slots", w.slots)
			}
		})
	}
}

// A split that was planned before a store migration may complete during it.
func TestAGroupThatSplitsDuringAStoreMigrationIsPlaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := sharing(t, 3)
		w.slots = []int{64, 64, 64}
		growWide(w)
		spread := w.spread("1", "2", "3", "4", "5", "6")
		w.await("25 groups", func() bool { return len(w.groups) == 25 && w.split == nil && spread() })
		w.mu.Lock()
		before := w.traits
		w.traits = func(id string) membership.Traits {
			traits := before(id)
			if id == "1" {
				traits.Store = "s3://b"
			}
			return traits
		}
		w.mu.Unlock()
		w.await("two stores", func() bool { return !w.list.Shared() && spread() })
		w.mu.Lock()
		w.split, w.slots = &fakeSplit{group: 1}, append(w.slots, 0)
		w.mu.Unlock()
		w.await("the new group is placed", func() bool { return len(w.groups) == 26 && spread() })
	})
}

// The voters of a large group need minutes to prepare its split.
func TestAPlannedSplitMayWaitLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := sharing(t, 3)
		w.slots = []int{64, 64, 64}
		w.start("1")
		w.await("the first list", w.settled("1"))
		w.joins("2", "3")
		w.await("three members", w.settled("1", "2", "3"))
		w.mu.Lock()
		w.split, w.slots = &fakeSplit{group: 1, ready: time.Now().Add(15 * time.Minute)}, append(w.slots, 0)
		w.mu.Unlock()
		time.Sleep(14 * time.Minute)
		for _, id := range []string{"1", "2", "3"} {
			k := w.running[id].reconciler
			s := k.Status()
			if problems := admin.Problems(admin.Status{Status: s}); len(s.Groups) != 3 || s.Splitting() != 1 || len(problems) > 0 || k.Unserved() != "" {
				t.Errorf("node %s: %d groups, %d splitting, problems %q, unserved %q", id, len(s.Groups), s.Splitting(), problems, k.Unserved())
			}
		}
		time.Sleep(time.Minute)
		w.await("the new group", func() bool { return len(w.groups) == 4 && w.split == nil })
	})
}
