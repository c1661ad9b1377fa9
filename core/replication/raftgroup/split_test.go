package raftgroup_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// A group splits while clients write, twice. They find their streams, and the same node leads.
func TestAGroupSplits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHosts(t, "a", "b", "c")
		h.net.Delay(2 * time.Millisecond)
		w := h.write()
		time.Sleep(time.Second)
		leader := h.leader(t.Context(), 0)
		h.split(0, 1)
		if first := h.leader(t.Context(), 1); first.View().Leader != leader.View().Leader {
			t.Errorf("%s leads the old group, and %s the new one", leader.View().Leader, first.View().Leader)
		}
		h.split(0, 2)
		h.split(1, 3)
		time.Sleep(time.Second)
		h.check(w)
		h.close()
	})
}
