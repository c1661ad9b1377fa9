package placement_test

import (
	"math"
	"slices"
	"testing"

	"ursula/control/placement"
)

// For eight hours the appends of every group change each minute, by half and more. What the groups
// tell are averages over an hour.
func TestALoadThatChangesEveryMinuteMovesNothing(t *testing.T) {
	for _, size := range []struct{ nodes, groups int }{{9, 24}, {50, 1000}} {
		y := newYear(t, size.groups)
		for len(y.view.Nodes) < size.nodes {
			y.join()
		}
		y.now = placement.First(ids(size.nodes), size.groups, 3)
		for g := range y.view.Groups {
			y.view.Groups[g].Voters = y.now.Groups[g]
		}
		y.settle(t)
		mean := slices.Clone(y.view.Groups)
		for minute := range 8 * 60 {
			for g := range y.view.Groups {
				appends := mean[g].Appends * math.Exp(0.5*y.rng.NormFloat64())
				y.view.Groups[g].Appends += (appends - y.view.Groups[g].Appends) / 60
			}
			if minute%10 > 0 {
				continue
			}
			if changes := y.step(); len(changes) > 0 {
				t.Errorf("%d nodes, %d groups, minute %d: %v", size.nodes, size.groups, minute, changes)
			}
		}
	}
}
