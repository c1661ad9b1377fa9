package raftgroup_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup/enginetest"
)

// A member that was away while the log it needs was dropped gets a snapshot. It
// knows from it how far it is: nothing comes afterwards that would tell it.
func TestASnapshotTellsHowFarItIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		c.Create()
		id, leader := c.Leader()
		away := c.Others(id)[0]
		c.Net.Isolate(away)
		for range 50 {
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
		}
		c.Compact(id)
		c.Net.Heal()
		p, _ := leader.Position()
		e := c.Node(away)
		if err := e.WaitApplied(t.Context(), p.ReadIndex); err != nil {
			t.Fatal(err)
		}
		if got := grouptest.Content(t, e, "v1/a"); got != strings.Repeat("x", 50) {
			t.Errorf("content is %q", got)
		}
		c.Stop(away)
		e = c.Restart(away)
		if got := e.View().Applied; got != p.ReadIndex {
			t.Errorf("applied %d after a restart from the snapshot, want %d", got, p.ReadIndex)
		}
		c.Agree(strings.Repeat("x", 50))
		c.Close()
	})
}
