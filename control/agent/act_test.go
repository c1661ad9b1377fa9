package agent

import "testing"

// renewals counts how often the agent would switch to the installed binary.
type renewals struct {
	Files
	count int
}

func (r *renewals) Renew() error {
	r.count++
	return nil
}

func TestTheAgentFollowsAnUpgradeOnceTheMembersAreHealthy(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*View)
		want   int
	}{
		"all is well":                    {func(*View) {}, 1},
		"a node is absent":               {func(v *View) { v.Wanted.Nodes["d"] = Node{} }, 1},
		"a successor is absent":          {func(v *View) { *v = succeeded() }, 1},
		"certificates cannot be renewed": {func(v *View) { v.Unrenewed = true }, 1},
		"a member is low on space":       {func(v *View) { v.member("b").Health.Unfit = lowOnSpace }, 1},
		"a member is down":               {func(v *View) { v.member("b").Reachable = false }, 0},
		"the node does not serve yet":    {func(v *View) { v.Process = Starting }, 0},
		"the node has yet to restart":    {func(v *View) { v.upgrade(); v.Lease.Holder = "b" }, 0},
	} {
		v, files := settled(), new(renewals)
		row.change(&v)
		a := &Agent{Files: files}
		if err := a.act(t.Context(), v, Decide(v)); err != nil || files.count != row.want {
			t.Errorf("%s: %d renewals, want %d (%v)", name, files.count, row.want, err)
		}
	}
}
