package placement_test

import (
	"fmt"
	"slices"
	"testing"

	"ursula/control/placement"
)

func ids(nodes int) (ids []string) {
	for i := range nodes {
		ids = append(ids, fmt.Sprint(i+1))
	}
	return ids
}

func TestFewFoundersHaveEveryGroup(t *testing.T) {
	p := placement.First(ids(3), 8, 3)
	if p.Version != 0 || p.Groups != nil {
		t.Errorf("got %+v", p)
	}
	if got := p.Of(7, ids(4)); !slices.Equal(got, ids(4)) {
		t.Errorf("group 7 is on %v", got)
	}
}

// Initial members begin without a word to each other, so the order in which one knows them must not
// count.
func TestFoundersShareTheGroups(t *testing.T) {
	initialMembers := ids(11)
	p := placement.First(initialMembers, 100, 3)
	slices.Reverse(initialMembers)
	has := map[string]int{}
	for g := range uint32(100) {
		nodes := p.Of(g, initialMembers)
		if other := placement.First(initialMembers, 100, 3).Of(g, nil); !slices.Equal(nodes, other) {
			t.Errorf("group %d: %v or %v", g, nodes, other)
		}
		if want := 3; len(nodes) != want && (g > 0 || len(nodes) != 5) {
			t.Errorf("group %d is on %v", g, nodes)
		}
		for _, id := range nodes {
			has[id]++
		}
	}
	for _, id := range initialMembers {
		if has[id] < 26 || has[id] > 29 {
			t.Errorf("node %s has %d of 100 groups", id, has[id])
		}
	}
	if _, err := p.Encode(); err != nil || p.Version != 1 {
		t.Errorf("version %d, %v", p.Version, err)
	}
	if got := p.Of(100, initialMembers); got != nil {
		t.Errorf("a group that does not exist is on %v", got)
	}
}
