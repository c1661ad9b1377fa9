package placement_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/integration/lib/testtier/property"
)

// From any lists, each step changes a list by one node at most; the steps end; and then every group
// has as many nodes as it can, in as many zones.
func TestEveryPlacementIsMendedStepByStep(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		c := drawCluster(t)
		for range 60 {
			before := c.now
			changes := c.step()
			if c.now.Version == before.Version {
				checkGroups(t, c)
				return
			}
			checkStep(t, before, c.now, changes)
		}
		t.Fatalf("still moving: %v", c.step())
	})
}

func drawCluster(t *rapid.T) *cluster {
	c := &cluster{view: placement.Input{Replicas: rapid.SampledFrom([]int{3, 5}).Draw(t, "replicas"), Shared: true}}
	zone := rapid.SampledFrom([]string{"", "a", "a", "b", "c", "d"})
	state := rapid.SampledFrom([]membership.State{membership.Active, membership.Active, membership.Active, membership.Leaving})
	names := ids(rapid.IntRange(2, 9).Draw(t, "nodes"))
	for i, id := range names {
		n := placement.Node{ID: id, Zone: zone.Draw(t, "zone"), State: membership.Active, Ready: true}
		if i > 0 {
			n.State = state.Draw(t, "state")
		}
		c.view.Nodes = append(c.view.Nodes, n)
	}
	amount := rapid.Int64Range(0, 1<<40)
	for g := range rapid.IntRange(1, 20).Draw(t, "groups") {
		nodes := rapid.SliceOfNDistinct(rapid.SampledFrom(append(names, "gone")), 1, 5, rapid.ID).Draw(t, "on")
		slices.SortFunc(nodes, membership.CompareIDs)
		c.put(placement.GroupLoad{ID: uint32(g), Settled: true, Voters: nodes, Bytes: amount.Draw(t, "bytes"), Streams: amount.Draw(t, "streams")}, nodes)
	}
	return c
}

func checkStep(t *rapid.T, before, after placement.Placement, changes []placement.Change) {
	told := map[uint32]placement.Change{}
	for _, c := range changes {
		if _, twice := told[c.Group]; twice {
			t.Fatalf("two changes of group %d", c.Group)
		}
		told[c.Group] = c
	}
	for g := range after.Groups {
		c := told[uint32(g)]
		want := slices.DeleteFunc(slices.Clone(before.Groups[g]), func(id string) bool { return id == c.Remove })
		if c.Add != "" {
			want = append(want, c.Add)
		}
		if slices.SortFunc(want, membership.CompareIDs); !slices.Equal(after.Groups[g], want) {
			t.Fatalf("%v became %v by %v", before.Groups[g], after.Groups[g], c)
		}
	}
}

func checkGroups(t *rapid.T, c *cluster) {
	zones, nodes := map[string]int{}, map[string]string{}
	for _, n := range c.view.Nodes {
		if n.State == membership.Active {
			if n.Zone == "" {
				n.Zone = fmt.Sprint("only ", n.ID)
			}
			nodes[n.ID] = n.Zone
			zones[n.Zone]++
		}
	}
	for g, list := range c.now.Groups {
		want := min(len(nodes), c.view.Replicas)
		if g == 0 && len(nodes) >= 5 {
			want = 5
		}
		in := map[string]int{}
		for _, id := range list {
			if nodes[id] == "" {
				t.Fatalf("group %d has node %s", g, id)
			}
			in[nodes[id]]++
		}
		if len(list) != want {
			t.Fatalf("group %d is on %v, and not on %d nodes", g, list, want)
		}
		for zone, n := range in {
			for other, size := range zones {
				if n > in[other]+1 && in[other] < size {
					t.Fatalf("group %d is on %v: %d in zone %s, %d in zone %s", g, list, n, zone, in[other], other)
				}
			}
		}
	}
}
