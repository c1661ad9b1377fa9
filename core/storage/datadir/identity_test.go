package datadir

import "testing"

func TestDefaultGroupsSpreadOverThreeNodes(t *testing.T) {
	for cores, want := range map[int]int{1: 3, 2: 3, 3: 3, 4: 6, 8: 9, 16: 18, 64: 66} {
		if got := groupsFor(cores); got != want {
			t.Errorf("%d cores: %d groups, want %d", cores, got, want)
		}
	}
}
