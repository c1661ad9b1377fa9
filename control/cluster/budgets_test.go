package cluster

import (
	"math"
	"slices"
	"testing"

	"ursula/control/membership"
	"ursula/core/node"
)

func TestAGroupHasTheSmallestBudgetOfItsReplicas(t *testing.T) {
	const mib = 1 << 20
	member := func(id string, b membership.Budget) membership.Member {
		return membership.Member{ID: id, Budget: b}
	}
	list := membership.List{Members: []membership.Member{
		member("self", membership.NewBudget(1024*mib, 49*mib, 64*mib)),
		member("large", membership.NewBudget(2048*mib, 49*mib, 64*mib)),
		member("small", membership.NewBudget(32*mib, 12*mib, 8*mib)),
		member("earlier", membership.Budget{}),
	}}
	got := groupLimits("self", list, []groupUse{
		{replicas: []string{"self", "large"}, local: true, unflushed: 500 * mib},
		{replicas: []string{"self", "large", "earlier"}, local: true},
		{replicas: []string{"self", "earlier", "small"}, local: true, unflushed: 20 * mib},
		{replicas: []string{"large", "small"}, unflushed: 5 * mib},
	})
	want := []node.GroupLimit{
		{Hot: 2043 * mib, Write: 64 * mib, Object: 64 * mib},
		{Hot: 256 * mib, Write: 64 * mib, Object: 64 * mib},
		{Hot: 27 * mib, Write: 12 * mib, Object: 8 * mib},
		{Hot: math.MaxInt64, Write: 12 * mib, Object: math.MaxInt64},
	}
	if !slices.Equal(got, want) {
		t.Errorf("limits %v, want %v", got, want)
	}
}
