package agent

import (
	"testing"

	"ursula/control/agent/datadir"
)

// recovered makes cluster "two" the one in force, which has replaced cluster "one".
func (v *View) recovered() {
	v.Identity = ClusterIdentity{Node: "c", Disk: "disk-recovered", Cluster: "two"}
	v.Record = Record{Identity: v.Identity, Overrides: "one", Replaced: []string{"one"}}
}

func TestDecideAroundARecovery(t *testing.T) {
	pending := Attempt{ID: "attempt", Node: "c"}
	expected := map[string]MemberEntry{"b": {}, "c": {Disk: "disk-recovered"}}
	for _, row := range []struct {
		name   string
		view   func() View
		change func(*View)
		want   Verb
		alarm  bool
	}{
		{"another node recovers", settled, func(v *View) { v.Record.Pending = pending }, Halt, false},
		{"a process that is down may be restarted by its supervisor", settled, func(v *View) {
			v.Record.Pending, v.Process = pending, Down
		}, Halt, false},
		{"a halted node stays down", settled, func(v *View) {
			v.Record.Pending, v.Halted, v.Process = pending, pending.ID, Down
		}, Wait, false},
		{"an interrupted recovery on this machine", settled, func(v *View) {
			v.Journal.Stage, v.Directory, v.Process = datadir.Building, Directory{}, Down
		}, Wait, true},
		{"a survivor of the replaced cluster", settled, (*View).recovered, Retire, false},
		{"its agent was killed half way", newcomer, func(v *View) {
			v.Journal.Stage, v.Directory = datadir.Retiring, Directory{}
		}, Retire, false},
		{"a survivor does not bring its cluster back without identity.json", settled, func(v *View) {
			v.recovered()
			v.Identity = ClusterIdentity{}
		}, Retire, false},
		{"the directory of an unrelated cluster stays", settled, func(v *View) {
			v.recovered()
			v.Directory.Cluster = "other"
		}, Wait, true},

		{"the former cluster has a higher member list", newcomer, func(v *View) {
			v.recovered()
			v.Machines["a"] = Machine{Disk: "disk-a", Cluster: "one", List: 9, Members: map[string]MemberEntry{"b": {Disk: "disk-b"}}}
			v.Machines["c"] = Machine{Disk: "disk-recovered", Cluster: "two", List: 2, Members: expected}
		}, Install, false},
		{"a stored report without a cluster has that list", newcomer, func(v *View) {
			v.recovered()
			v.Machines["a"] = Machine{Disk: "disk-a", List: 9, Members: map[string]MemberEntry{"b": {Disk: "disk-b"}}}
			v.Machines["c"] = Machine{Disk: "disk-recovered", Cluster: "two", List: 2, Members: expected}
		}, Install, false},
		{"only the former cluster expects this node", newcomer, func(v *View) {
			v.recovered()
			v.Machines["a"] = Machine{Disk: "disk-a", Cluster: "one", List: 9, Members: expected}
		}, Wait, false},
		{"only the newest list expects this node", newcomer, func(v *View) {
			v.Machines["a"].Members["b"] = MemberEntry{}
			v.Machines["c"] = Machine{Disk: "disk-c", Cluster: "one", List: 3, Members: map[string]MemberEntry{"a": {Disk: "disk-a"}, "b": {Disk: "disk-b"}}}
		}, Install, false},
		{"a directory of the former cluster is not added", settled, func(v *View) {
			v.Status.Members, v.Status.Groups[0].Voters = v.Status.Members[:2], []string{"a", "b"}
			v.Machines["c"] = Machine{Disk: "disk-c", Cluster: "former", Program: older}
		}, Wait, false},

		{"identity.json was deleted, and the store has streams", newcomer, func(v *View) {
			v.Identity, v.Store = ClusterIdentity{}, StoreHasData
		}, Wait, true},
		{"it has none: the founder is chosen first", newcomer, func(v *View) {
			v.Identity, v.Store, v.Wanted.Secret = ClusterIdentity{}, StoreClaimed, "ca"
		}, Identify, false},
		{"the founder clears it", newcomer, func(v *View) { v.Identity.Disk, v.Store = "disk-new", StoreClaimed }, Vacate, false},
		{"the founder leaves streams alone", newcomer, func(v *View) { v.Identity.Disk, v.Store = "disk-new", StoreHasData }, Wait, true},
		{"a restored directory continues in the store", newcomer, func(v *View) {
			v.Identity.Disk, v.Directory.HasData, v.Store = "disk-new", true, StoreHasData
		}, Bootstrap, false},
	} {
		v := row.view()
		row.change(&v)
		if s := Decide(v); s.Do != row.want || s.Alarm != row.alarm || s.Why == "" {
			t.Errorf("%s: %+v, want %s, alarm %v", row.name, s, row.want, row.alarm)
		}
	}
}
