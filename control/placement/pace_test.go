package placement_test

import (
	"testing"
	"time"

	"ursula/control/placement"
)

// Node 3 trails in every poll. The functions give the group's committed index and the end of node
// 3's log, by second.
func TestWhichSlowMemberKeepsUp(t *testing.T) {
	steady := func(s uint64) uint64 { return 1000 + 100*s }
	near := func(s uint64) uint64 { return steady(s) - 75 }
	burst := func(s uint64) uint64 { return steady(s) + s/10*500 }
	slow := placement.Health{Slow: "its syncs take 250ms"}
	full := slow
	full.Unfit = "disk pressure: no room to write to: ENOSPC"
	for name, c := range map[string]struct {
		committed, stored func(second uint64) uint64
		health            placement.Health
		every             uint64 // seconds between polls
		leaderless, want  bool
	}{
		"trails by 750 ms":        {committed: steady, stored: near, health: slow, want: true},
		"lacks the only entry":    {committed: func(s uint64) uint64 { return 50 + s/10 }, stored: func(uint64) uint64 { return 50 }, health: slow, want: true},
		"trails by 5 s":           {committed: steady, stored: func(s uint64) uint64 { return steady(s) - 500 }, health: slow},
		"falls behind":            {committed: steady, stored: func(s uint64) uint64 { return 1000 + 70*s }, health: slow},
		"has just missed a burst": {committed: burst, stored: near, health: slow},
		"is stuck at one entry":   {committed: func(uint64) uint64 { return 51 }, stored: func(uint64) uint64 { return 50 }, health: slow},
		"hears no leader":         {committed: steady, stored: near, health: slow, leaderless: true},
		"is full":                 {committed: steady, stored: near, health: full},
		"is not slow":             {committed: steady, stored: near},
		"was polled too long ago": {committed: steady, stored: near, health: slow, every: 5},
	} {
		t.Run(name, func(t *testing.T) {
			var pace placement.Pace
			var v placement.View
			for second := uint64(0); second <= 10; second += max(c.every, 1) {
				logs := []placement.Log{{Last: c.committed(second), Applied: c.committed(second)}}
				reports := map[string]placement.Report{
					"1": {Logs: logs, Led: []placement.Led{{Term: 2, Voters: []string{"1", "2", "3"}}}},
					"2": {Logs: logs},
					"3": {Logs: []placement.Log{{Last: c.stored(second), Applied: c.stored(second), Leaderless: c.leaderless}}, Health: c.health},
				}
				at := time.Unix(int64(second), 0)
				v = pace.Review(placement.Assemble(threeMembers(t), placement.Slots{}, nil, reports), reports, at, at.Add(time.Millisecond))
				if second == 0 && c.stored(0) < c.committed(0) && len(v.Trailing()) == 0 {
					t.Error("a single poll shows that it keeps up")
				}
			}
			if got := len(v.Trailing()) == 0; got != c.want {
				t.Errorf("it has caught up: %t", got)
			}
			if why := v.RolloutBlocked("3"); (why == "") != c.want {
				t.Errorf("the rollout is blocked by %q", why)
			}
		})
	}
}
