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

// Where members have different groups, no other choice of leaders among the voters is more even.
func TestLeadersAreAsEvenAsTheVotersAllow(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		v := drawPlaced(t)
		c, squares := moveCluster{v}, fewestSquares(v.Groups, map[string]int{})
		c.settle(t, drawLimits(t))
		leads := map[string]int{}
		for _, g := range c.view.Groups {
			leads[g.Leader]++
		}
		if got := sumOfSquares(leads); got != squares {
			t.Fatalf("%v: the squares add up to %d, and %d can be reached", leads, got, squares)
		}
	})
}

// drawPlaced makes a cluster in which every group is where it is to be.
func drawPlaced(t *rapid.T) (v placement.View) {
	var ids []string
	for i := range rapid.IntRange(1, 5).Draw(t, "members") {
		ids = append(ids, fmt.Sprint(i+1))
		v.Members = append(v.Members, placement.Member{ID: ids[i], State: membership.Active, Reachable: true})
	}
	v.Placement = placement.Placement{Version: 1}
	for i := range rapid.IntRange(1, 7).Draw(t, "groups") {
		voters := rapid.SliceOfNDistinct(rapid.SampledFrom(ids), 1, 3, rapid.ID).Draw(t, "voters")
		v.Placement.Groups = append(v.Placement.Groups, voters)
		g := placement.Group{ID: uint32(i), Settled: true, Voters: voters, Open: voters, Lag: map[string]uint64{}}
		g.Leader = rapid.SampledFrom(voters).Draw(t, "leader")
		for _, id := range voters {
			g.Lag[id] = 0
		}
		v.Groups = append(v.Groups, g)
	}
	return v
}

// fewestSquares tries every choice of leaders.
func fewestSquares(groups []placement.Group, leads map[string]int) int {
	if len(groups) == 0 {
		return sumOfSquares(leads)
	}
	var sums []int
	for _, id := range groups[0].Voters {
		leads[id]++
		sums = append(sums, fewestSquares(groups[1:], leads))
		leads[id]--
	}
	return slices.Min(sums)
}

func sumOfSquares(leads map[string]int) (sum int) {
	for _, n := range leads {
		sum += n * n
	}
	return sum
}
