package admin_test

import (
	"testing"

	"ursula/control/admin"
	"ursula/control/admin/admintest"
	"ursula/control/membership"
	"ursula/control/placement"
)

// TestAReplacementIsAskedForAgain: the command may be repeated until the new disk is
// active.
func TestAReplacementIsAskedForAgain(t *testing.T) {
	cluster := admintest.New(3, 6)
	url, _ := serve(t, cluster)
	two := membership.Peer{ID: "2", Address: "127.0.0.2:5437"}
	cluster.SetDown("2", true)
	if _, err := client(t, url).Replace(t.Context(), "2", two); err != nil {
		t.Fatal(err)
	}
	cluster.SetDown("2", false)
	for _, state := range []membership.State{membership.Joining, membership.Active} {
		for m := (membership.Member{}); m.State != state || m.Disk == ""; m, _ = cluster.List().Find("2") {
			cluster.Status() // one step
		}
		before := cluster.List().Version
		version, err := client(t, url).Replace(t.Context(), "2", two)
		if again := state == membership.Joining; again != (err == nil) || again && version != before || cluster.List().Version != before {
			t.Errorf("while %s: version %d, before %d: %v", state, version, before, err)
		}
	}
}

func TestALeavingMemberSaysWhomItAwaits(t *testing.T) {
	status := admin.Status{MemberList: 2, Members: []placement.MemberStatus{
		{ID: "2", State: membership.Leaving, Reachable: true, Votes: 4}, {ID: "3", State: membership.Joining},
	}}
	for reachable, want := range map[bool]string{
		true:  "node 2 is leaving: in 4 of 0 groups, leads 0; it stays until node 3 has joined",
		false: "node 2 is leaving: in 4 of 0 groups, leads 0",
	} {
		status.Members[0].Reachable = reachable
		if done, says := admin.Left("2", 2)(status); done || says != want {
			t.Errorf("answers=%v: %v, %q", reachable, done, says)
		}
	}
}
