package agent

import (
	"testing"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/feature"
)

const (
	older = "program-1"
	newer = "program-2"
)

const lowOnSpace, full = "disk pressure: the disk has 300 MiB free", "disk pressure: no room to write to: ENOSPC"

// settled is node a of a cluster of three in which nothing is to do.
func settled() View {
	v := View{
		Node: "a", Settings: Settings{"groups": "3"},
		Wanted:   Wanted{Program: Program{URL: "file:/ursula", SHA256: older}, Nodes: map[string]Node{"a": {}, "b": {}, "c": {}}},
		Identity: ClusterIdentity{Node: "a", Disk: "disk-a", Cluster: "one"},
		Machines: map[string]Machine{}, Directory: Directory{Disk: "disk-a", Cluster: "one", HasData: true},
		Fetched: older, Process: Serving,
	}
	v.Installed = Release{older, v.Settings.sum()}
	v.Running, v.Status.FeatureVersion = v.Installed, feature.Oldest
	for _, id := range []string{"a", "b", "c"} {
		v.Machines[id] = Machine{Disk: "disk-" + id, Program: older}
		v.Status.Members = append(v.Status.Members, placement.MemberStatus{
			ID: id, Disk: "disk-" + id, State: membership.Active, Reachable: true, Votes: 1, CaughtUp: 1,
		})
	}
	v.Status.Groups = []placement.GroupStatus{{Leader: "a", Voters: []string{"a", "b", "c"}, Settled: true}}
	return v
}

// newcomer is node b with an empty directory, which the others know by another disk.
func newcomer() View {
	v := settled()
	v.Node, v.Directory, v.Process = "b", Directory{Disk: "disk-new"}, Down
	v.Installed, v.Running, v.Status = Release{}, Release{}, admin.Status{}
	v.Machines["a"] = Machine{Disk: "disk-a", Cluster: "one", List: 4, Members: map[string]MemberEntry{"b": {Disk: "disk-b"}}}
	v.Machines["b"] = Machine{Disk: "disk-new", Program: older}
	return v
}

// succeeded is a cluster in which node d, which has no machine yet, is to take the place of c.
func succeeded() View {
	v := settled()
	v.Wanted.Nodes["c"], v.Wanted.Nodes["d"] = Node{Leaving: true}, Node{}
	return v
}

func (v *View) member(id string) *placement.MemberStatus {
	for i := range v.Status.Members {
		if v.Status.Members[i].ID == id {
			return &v.Status.Members[i]
		}
	}
	return nil
}

// lose takes a machine away; another one comes in its place.
func (v *View) lose(id string) {
	v.member(id).Reachable = false
	v.Machines[id] = Machine{Disk: "disk-new", Program: older}
}

// upgrade wants another program, which all machines have.
func (v *View) upgrade() {
	v.Wanted.Program.SHA256, v.Fetched = newer, newer
	for id, m := range v.Machines {
		m.Program = newer
		v.Machines[id] = m
	}
}

func TestDecide(t *testing.T) {
	for _, row := range []struct {
		name   string
		view   func() View
		change func(*View)
		want   Verb
		peer   string
		alarm  bool
	}{
		{"all is well", settled, func(v *View) {}, Idle, "", false},
		{"cluster.json names others", settled, func(v *View) { delete(v.Wanted.Nodes, "a") }, Wait, "", true},
		{"the directory is another cluster's", settled, func(v *View) { v.Directory.Cluster = "two" }, Wait, "", true},
		{"identity.json was removed", settled, func(v *View) { v.Identity = ClusterIdentity{} }, Identify, "", false},

		{"an empty disk", newcomer, func(v *View) { v.Directory = Directory{} }, Claim, "", false},
		{"no cluster yet", newcomer, func(v *View) { v.Identity, v.Wanted.Secret = ClusterIdentity{}, "ca" }, Identify, "", false},
		{"a new cluster needs a secret", newcomer, func(v *View) { v.Identity = ClusterIdentity{} }, Wait, "", true},
		{"or the operator's certificates", newcomer, func(v *View) { v.Identity, v.Settings["cluster-cert"] = ClusterIdentity{}, "a.crt" }, Identify, "", false},
		{"or the operator's consent", newcomer, func(v *View) { v.Identity, v.Settings["cluster-insecure"] = ClusterIdentity{}, "true" }, Identify, "", false},
		{"identity.json was removed, and another node has streams", newcomer, func(v *View) {
			v.Identity, v.Machines["a"] = ClusterIdentity{}, Machine{Disk: "disk-a", HasData: true}
		}, Wait, "", false},
		{"identity.json is this node's", newcomer, func(v *View) { v.Identity.Disk = "disk-new" }, Bootstrap, "", false},
		{"identity.json is of an earlier disk", newcomer, func(v *View) { v.Identity.Node = "b" }, Wait, "", false},
		{"the lost machine had the restart lease", newcomer, func(v *View) { v.Lease.Holder = "b" }, Yield, "", false},
		{"streams of another origin", newcomer, func(v *View) { v.Directory.HasData = true }, Wait, "", true},
		{"the member's disk is another one", newcomer, func(v *View) {}, Wait, "", false},
		{"nobody tells of members", newcomer, func(v *View) { delete(v.Machines, "a") }, Wait, "", false},
		{"the members expect an empty disk", newcomer, func(v *View) { v.Machines["a"].Members["b"] = MemberEntry{} }, Install, "", false},
		{"an older list is no news", newcomer, func(v *View) {
			v.Machines["c"] = Machine{Cluster: "one", List: 3, Members: map[string]MemberEntry{"b": {}}}
		}, Wait, "", false},

		{"a node without certificates", newcomer, func(v *View) {
			v.Wanted.Secret, v.Machines["a"].Members["b"] = "ca", MemberEntry{}
		}, Wait, "", false},

		{"the secret with the CA has become unusable", settled, func(v *View) { v.Unrenewed = true }, Wait, "", false},

		{"the process is down", settled, func(v *View) { v.Process = Down }, Start, "", false},
		{"the process starts", settled, func(v *View) { v.Process = Starting }, Wait, "", false},

		{"the first member's disk hangs, and it is to leave", settled, func(v *View) {
			v.Node, v.member("a").Health.Unfit, v.Wanted.Nodes["a"] = "b", "its disk has stalled for 9 s", Node{Leaving: true}
		}, Remove, "a", false},
		{"an unfit member leaves changes to the others", settled, func(v *View) {
			v.member("a").Health.Unfit, v.Wanted.Nodes["c"] = "its disk has stalled for 9 s", Node{Leaving: true}
		}, Wait, "", false},
		{"all members are unfit, and a machine has come", settled, func(v *View) {
			v.Status.Members = v.Status.Members[:2]
			v.member("a").Health.Unfit, v.member("b").Health.Unfit = "disk pressure", "disk pressure"
		}, Add, "c", false},
		{"a machine has come", settled, func(v *View) { v.Status.Members = v.Status.Members[:2] }, Add, "c", false},
		{"a node that has no machine yet", settled, func(v *View) { v.Wanted.Nodes["d"] = Node{} }, Wait, "", false},
		{"a node is to leave, and its successor has no machine", succeeded, func(v *View) {}, Wait, "", false},
		{"the successor joins first", succeeded, func(v *View) { v.Machines["d"] = Machine{Disk: "disk-d"} }, Add, "d", false},
		{"a dead node waits for no successor", succeeded, func(v *View) { v.member("c").Reachable = false }, Remove, "c", false},
		{"nor does an unfit one", succeeded, func(v *View) { v.member("c").Health.Unfit = "disk pressure" }, Remove, "c", false},
		{"one that only warns of its disk does", succeeded, func(v *View) { v.member("c").Health.Unfit = lowOnSpace }, Wait, "", false},
		{"a full member gets the lease first", settled, func(v *View) { v.upgrade(); v.member("c").Health.Unfit = full }, Wait, "", false},
		{"also if another has it", settled, func(v *View) {
			v.upgrade()
			v.Lease.Holder, v.member("c").Health.Unfit = "a", full
		}, Yield, "", false},
		{"the full member takes the lease", settled, func(v *View) { v.upgrade(); v.member("a").Health.Unfit = full }, Take, "", false},
		{"its restart was no cure, and other files are wanted", settled, func(v *View) {
			v.upgrade()
			v.Lease.Holder, v.Rolling, v.member("a").Health.Unfit = "a", true, full
		}, Install, "", false},
		{"they wait while its groups need its vote", settled, func(v *View) {
			v.upgrade()
			v.Lease.Holder, v.Rolling, v.member("a").Health.Unfit = "a", true, full
			v.member("b").Reachable = false
		}, Roll, "", false},
		{"a warning changes no order", settled, func(v *View) { v.upgrade(); v.member("c").Health.Unfit = lowOnSpace }, Take, "", false},
		{"nor does one of four", succeeded, func(v *View) {
			v.Status.Members = append(v.Status.Members, placement.MemberStatus{ID: "e", State: membership.Active, Reachable: true})
		}, Remove, "c", false},
		{"a dead fourth member does not count, and leaves first", succeeded, func(v *View) {
			v.Status.Members = append(v.Status.Members, placement.MemberStatus{ID: "e", State: membership.Active})
		}, Remove, "e", false},
		{"a lost machine is replaced while a node is absent", succeeded, func(v *View) { v.lose("b") }, Replace, "b", false},
		{"a machine was replaced", settled, func(v *View) { v.lose("b") }, Replace, "b", false},
		{"another node sees to it", settled, func(v *View) { v.Node = "c"; v.lose("b") }, Wait, "", false},
		{"the first node is the lost one", settled, func(v *View) { v.Node = "b"; v.lose("a") }, Replace, "a", false},
		{"two were replaced: one after the other", settled, func(v *View) {
			v.lose("b")
			v.lose("c")
			v.member("b").State, v.member("b").Replaced = membership.Leaving, true
		}, Wait, "", false},
		{"without a quorum nothing is replaced", settled, func(v *View) {
			v.lose("b")
			v.Status.Groups[0].Leader = ""
		}, Wait, "", false},
		{"two machines have one name", settled, func(v *View) { v.Machines["b"] = Machine{Disk: "disk-new"} }, Wait, "", true},
		{"a node is to leave", settled, func(v *View) { v.Wanted.Nodes["b"] = Node{Leaving: true} }, Remove, "b", false},
		{"it leaves", settled, func(v *View) {
			v.Wanted.Nodes["b"] = Node{Leaving: true}
			v.member("b").State = membership.Leaving
		}, Wait, "", false},
		{"it has left", settled, func(v *View) {
			v.Wanted.Nodes["c"] = Node{Leaving: true}
			v.Status.Members, v.Status.Groups[0].Voters = v.Status.Members[:2], []string{"a", "b"}
		}, Idle, "", false},
		{"one leaves after the other", settled, func(v *View) {
			v.Wanted.Nodes["b"], v.Wanted.Nodes["c"] = Node{Leaving: true}, Node{Leaving: true}
			v.member("b").State = membership.Leaving
		}, Wait, "", false},
		{"a node was taken away", settled, func(v *View) {
			delete(v.Wanted.Nodes, "c")
			delete(v.Machines, "c")
			v.member("c").Reachable = false
		}, Remove, "c", false},
		{"a node that nobody names answers", settled, func(v *View) { delete(v.Wanted.Nodes, "c") }, Idle, "", false},
		{"a member that restarts is not lost", settled, func(v *View) { v.lose("b"); v.Lease.Holder = "b" }, Wait, "", false},

		{"not all have the new program", settled, func(v *View) {
			v.upgrade()
			v.Machines["c"] = Machine{Disk: "disk-c", Program: older}
		}, Wait, "", false},
		{"this node cannot fetch the new program", settled, func(v *View) { v.upgrade(); v.Fetched = older }, Wait, "", false},
		{"a node without machine holds no program back", settled, func(v *View) {
			v.upgrade()
			v.Wanted.Nodes["d"], v.Machines["d"] = Node{}, Machine{}
		}, Take, "", false},
		{"all have the new program", settled, (*View).upgrade, Take, "", false},
		{"the cluster is too old for a rolling upgrade", settled, func(v *View) {
			v.upgrade()
			v.Status.FeatureVersion = feature.Oldest - 1
		}, Wait, "", true},
		{"the lease does not change that", settled, func(v *View) {
			v.upgrade()
			v.Status.FeatureVersion, v.Lease.Holder = feature.Oldest-1, "a"
		}, Yield, "", false},
		{"an old cluster that is as wanted keeps running", settled, func(v *View) { v.Status.FeatureVersion = feature.Oldest - 1 }, Idle, "", false},
		{"another node restarts", settled, func(v *View) { v.upgrade(); v.Lease.Holder = "b" }, Wait, "", false},
		{"the other node is silent for long", settled, func(v *View) { v.upgrade(); v.Lease.Holder, v.Expired = "b", true }, Take, "", false},
		{"this node has the restart lease", settled, func(v *View) { v.upgrade(); v.Lease.Holder = "a" }, Roll, "", false},
		{"the agent was killed during the rollout", settled, func(v *View) {
			v.Lease.Holder, v.Rolling, v.Process = "a", true, Starting
		}, Roll, "", false},
		{"the node runs the new program", settled, func(v *View) { v.Lease.Holder = "a" }, Yield, "", false},
		{"the new program does not start, and another one is wanted", settled, func(v *View) {
			v.upgrade()
			v.Lease.Holder, v.Rolling, v.Process = "a", true, Down
		}, Install, "", false},
		{"the new process cannot reach its store, and other files are wanted", settled, func(v *View) {
			v.upgrade()
			v.Lease.Holder, v.Rolling = "a", true
			self := &v.Status.Members[0]
			self.Cold, self.Health.Store = placement.Cold{Store: "s3://bucket", Unseen: 1}, placement.StoreFailing
		}, Install, "", false},
		{"a node that is down while another restarts runs what it has", settled, func(v *View) {
			v.upgrade()
			v.Lease.Holder, v.Process = "b", Down
		}, Start, "", false},
		{"a lost machine is replaced before the next restart", settled, func(v *View) {
			v.upgrade()
			v.Lease.Holder = "a"
			v.lose("c")
		}, Replace, "c", false},
		{"a refused program restarts no node", settled, func(v *View) { v.upgrade(); v.Refusal = "no" }, Wait, "", true},
		{"and frees the lease", settled, func(v *View) { v.upgrade(); v.Refusal, v.Lease.Holder = "no", "a" }, Yield, "", false},
		{"the node is still started", settled, func(v *View) { v.upgrade(); v.Refusal, v.Process = "no", Down }, Start, "", false},
		{"and finishes an earlier rollout", settled, func(v *View) {
			v.upgrade()
			v.Refusal, v.Lease.Holder, v.Rolling, v.Process = "no", "a", true, Down
		}, Roll, "", false},
		{"other settings restart the node", settled, func(v *View) { v.Settings["groups"] = "6" }, Take, "", false},
		{"another list of peers does not", settled, func(v *View) { v.Settings["peers"] = "d=10.0.0.4:5437" }, Idle, "", false},
	} {
		v := row.view()
		row.change(&v)
		if s := Decide(v); s.Do != row.want || s.Peer != row.peer || s.Alarm != row.alarm || s.Why == "" {
			t.Errorf("%s: %+v, want %s %s, alarm %v", row.name, s, row.want, row.peer, row.alarm)
		}
	}
}
