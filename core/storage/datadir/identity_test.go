package datadir

import "testing"

func TestDefaultGroupsSpreadOverThreeNodes(t *testing.T) {
	for cores, want := range map[int]int{1: 3, 2: 6, 3: 6, 4: 9, 8: 18, 16: 33, 64: 129} {
		if got := groupsFor(cores); got != want {
			t.Errorf("%d cores: %d groups, want %d", cores, got, want)
		}
	}
}
