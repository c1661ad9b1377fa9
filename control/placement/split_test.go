package placement_test

import (
	"testing"

	"ursula/control/membership"
	"ursula/control/placement"
)

// The group would refuse the split, and a planned split is never withdrawn.
func TestAGroupInALateTermIsNotSplit(t *testing.T) {
	members := membership.List{Groups: 1, Members: []membership.Member{{ID: "a", State: membership.Active}}}
	for term, want := range map[uint64]bool{1<<19 - 1: true, 1 << 19: false} {
		led := placement.Led{Term: term, Settled: true, Voters: []string{"a"}, Streams: maxStreams + 1, Spread: true}
		v := placement.Assemble(members, placement.Slots{Of: []int{1 << 16}}, nil, map[string]placement.Report{"a": {Led: []placement.Led{led}}})
		if _, due := placement.NextSplit(v.Input(1, true), placement.Placement{}); due != want {
			t.Errorf("term %d: a split is due: %t", term, due)
		}
	}
}
