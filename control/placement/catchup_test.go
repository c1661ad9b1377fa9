package placement_test

import (
	"strings"
	"testing"

	"ursula/control/placement"
)

// Node 1 leads, has committed index 100 at the poll, and is far ahead by the recheck. The cases are
// what node 3 sends.
func TestWhoHasCaughtUp(t *testing.T) {
	const level, short = `"logs":[{"g":0,"l":100,"a":99}]`, `"logs":[{"g":0,"l":99,"a":99}]`
	for name, c := range map[string]struct {
		poll, recheck     string
		caughtUp, awaited bool
	}{
		"lacks only the entry in flight": {poll: level, caughtUp: true},
		"gets many entries in time":      {poll: `"logs":[{"g":0,"l":1}]`, recheck: level, caughtUp: true},
		"takes long for one entry":       {poll: short, recheck: short, awaited: true},
		"falls silent":                   {poll: short, awaited: true},
		"replays its log":                {poll: `"logs":[{"g":0,"l":101,"a":50}]`, awaited: true},
		"hears no leader":                {poll: `"logs":[{"g":0,"l":101,"a":100,"x":true}]`, awaited: true},
		"has a full disk":                {poll: short + `,"unfit":"disk is full"`},
		"is suspended":                   {poll: level + `,"health":{"condition":{"suspended":true}}`},
		"is empty":                       {poll: `"logs":[{"g":0}]`},
		"does not answer":                {},
	} {
		t.Run(name, func(t *testing.T) {
			reports := func(committed uint64, third string) map[string]placement.Report {
				logs := []placement.Log{{Last: committed + 1, Applied: committed}}
				all := map[string]placement.Report{
					"1": {Logs: logs, Led: []placement.Led{{Term: 2, Voters: []string{"1", "2", "3"}}}},
					"2": {Logs: logs},
				}
				if third == "" {
					return all
				}
				report, err := placement.DecodeReport([]byte(`{"format":1,` + third + `}`))
				if err != nil {
					t.Fatal(err)
				}
				all["3"] = report
				return all
			}
			list := threeMembers(t)
			v := placement.Assemble(list, placement.Slots{}, nil, reports(100, c.poll)).Recheck(reports(5000, c.recheck))
			status := placement.Summarize(list, v)
			if m, _ := status.Member("3"); (m.CaughtUp == 1) != c.caughtUp {
				t.Errorf("it has caught up in %d groups", m.CaughtUp)
			}
			if why := v.RolloutBlocked("3"); (why == "") != c.caughtUp {
				t.Errorf("the rollout is blocked by %q", why)
			}
			startup := placement.Startup{Member: "3"}
			startup.Pending(v.Compare(reports(100, level)), 0)
			if why := startup.Pending(v, 0); c.awaited && why == "" || c.caughtUp && why != "" {
				t.Errorf("its start waits for %q", why)
			}
			if got := v.ShouldLinger("2"); got != c.awaited {
				t.Errorf("node 2 lingers: %t", got)
			}
			if m, _ := status.WithLag(v.Compare(reports(100, ""))).Member("3"); m.CaughtUp != 0 {
				t.Error("the report of an earlier poll counts")
			}
		})
	}
}

// Of five voters, node 4 trails, and nodes 3 and 5 have the whole log when they become unfit.
func TestAGroupDoesNotDependOnAnUnfitVoter(t *testing.T) {
	ids := []string{"1", "2", "3", "4", "5"}
	v := placement.View{Groups: []placement.Group{{Leader: "1", LeaderReported: true, Voters: ids}}}
	level, reports := []placement.Log{{Last: 100, Applied: 100}}, map[string]placement.Report{}
	for _, id := range ids {
		v.Members = append(v.Members, placement.Member{ID: id, Reachable: true})
		reports[id] = placement.Report{Logs: level}
	}
	reports["4"] = placement.Report{Logs: []placement.Log{{Last: 1}}}
	if now := v.Compare(reports); now.RolloutBlocked("2") != "" || now.ShouldLinger("2") {
		t.Error("three fit voters are not enough")
	}
	reports["5"] = placement.Report{Logs: level, Health: placement.Health{Unfit: "it is stopping"}}
	if why := v.Compare(reports).RolloutBlocked("2"); !strings.Contains(why, "node 4") || !strings.Contains(why, "node 5") {
		t.Errorf("the rollout is blocked by %q", why)
	}
	if !v.Compare(reports).ShouldLinger("2") {
		t.Error("node 2 does not wait for node 4")
	}
	reports["3"] = reports["5"]
	if v.Compare(reports).ShouldLinger("2") {
		t.Error("node 2 waits for a majority that cannot form")
	}
}

// The texts are those that members send. All logs are level, and an earlier poll
// showed a warning.
func TestOnlyAVoterThatRefusesEntriesBlocksARollout(t *testing.T) {
	const warning = "disk pressure: the disk has 300 MiB free; it leads again at 768 MiB"
	for unfit, blocks := range map[string]bool{
		warning: false,
		"disk pressure: the disk has room, but the log of group 0 cannot be shortened: denied": false,
		"disk pressure: the log of group 0 cannot be shortened: denied":                        true,
		"disk pressure: no room to write to: no space left on device":                          true,
		"it is stopping": true,
	} {
		logs, health := []placement.Log{{Last: 100, Applied: 100}}, placement.Health{Unfit: warning}
		reports := map[string]placement.Report{
			"1": {Logs: logs, Health: health, Led: []placement.Led{{Term: 2, Voters: []string{"1", "2", "3"}}}},
			"2": {Logs: logs, Health: health},
			"3": {Logs: logs, Health: health},
		}
		v := placement.Assemble(threeMembers(t), placement.Slots{}, nil, reports)
		reports["1"] = placement.Report{Logs: logs, Health: placement.Health{Unfit: unfit}}
		if why := v.Compare(reports).RolloutBlocked("3"); (why != "") != blocks {
			t.Errorf("%s: the rollout is blocked by %q", unfit, why)
		}
	}
}
