package bootstrap_test

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/core/base/feature"
)

// oldMember returns a member of a cluster of an earlier release. It has cached a version of the
// member list.
func (w *network) oldMember(t *testing.T, id string, version uint64, members ...string) *node {
	t.Helper()
	list := membership.List{Cluster: "c", Groups: 6, Version: version, Decided: feature.Oldest - 1}
	for _, m := range members {
		list.Members = append(list.Members, membership.Member{ID: m, Address: "h:" + m, Disk: "directory-" + m, State: membership.Active})
	}
	cached, err := json.Marshal(map[string]any{"member_list": list})
	if err != nil {
		t.Fatal(err)
	}
	n := w.empty(id)
	n.self.Cluster, n.self.Empty, n.recorded, n.files["members.json"] = "c", false, list.Decided, cached
	return n
}

// Node 1 has missed that node 4 has replaced node 3. It waits for the first and not for the second.
func TestAnOlderClusterStartsWhenAllCurrentMembersRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &network{running: map[string]*node{}}
		one := w.oldMember(t, "1", 1, "1", "2", "3")
		two, four := w.oldMember(t, "2", 5, "1", "2", "4"), w.oldMember(t, "4", 5, "1", "2", "4")
		first, second := one.start(t, "1", "2", "3"), two.start(t, "1", "2", "3")
		time.Sleep(time.Minute)
		if one.Describe().Upgrade == membership.Recorded || two.Describe().Upgrade == membership.Recorded || len(first)+len(second) > 0 {
			t.Fatal("a member has recorded the version or proceeded without node 4")
		}
		want(t, four.start(t, "1"))
		want(t, first)
		want(t, second)
		for _, n := range []*node{one, two, four} {
			if n.recorded != feature.Oldest {
				t.Errorf("node %s has recorded version %d, want %d", n.id, n.recorded, feature.Oldest)
			}
		}
	})
}

func TestALateMemberNeedsOnlyOnePeerThatHasSeenTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &network{running: map[string]*node{}}
		one, two := w.oldMember(t, "1", 1, "1", "2", "3"), w.oldMember(t, "2", 1, "1", "2", "3")
		first := one.start(t)
		raised, err := one.Members.List().Raise(feature.Oldest, 1)
		if err == nil {
			err = one.Members.Learn(raised)
		}
		if err != nil {
			t.Fatal(err)
		}
		want(t, first)
		want(t, two.start(t))
		if two.recorded != feature.Oldest {
			t.Errorf("node 2 has recorded version %d, want %d", two.recorded, feature.Oldest)
		}
	})
}
