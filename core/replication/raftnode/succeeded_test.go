package raftnode_test

import (
	"testing"
	"testing/synctest"

	"ursula/core/replication/raftgroup/enginetest"
)

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A leader is succeeded when another node is known to lead, and not when nobody is.
func TestALeaderIsSucceededByAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		c.Create()
		id, _ := c.Leader()
		rest := c.Others(id)
		c.Agree("")
		watch := c.Node(rest[0])
		first := watch.LeaderReplaced(id)
		c.Stop(rest[1])
		c.Stop(id)
		_, changed := watch.Leader()
		<-changed
		if leader, _ := watch.Leader(); leader != "" || closed(first) || closed(watch.LeaderReplaced(id)) {
			t.Errorf("succeeded by %q", leader)
		}
		c.Restart(rest[1])
		<-first
		next, _ := watch.Leader()
		if next == id || next == "" || !closed(watch.LeaderReplaced(id)) || closed(watch.LeaderReplaced(next)) {
			t.Errorf("succeeded by %q", next)
		}
		c.Restart(id)
		c.Close()
	})
}
