package membership_test

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"ursula/control/membership"
	"ursula/core/base/feature"
	"ursula/integration/lib/testtier/property"
)

// belowOldest makes a list that of a cluster of an earlier release.
func belowOldest(l membership.List) (membership.List, error) {
	l.Decided = feature.Oldest - 1
	return l, nil
}

func TestAMemberWaitsUntilAllHaveRecordedTheOldestFeatureVersion(t *testing.T) {
	now := time.Unix(0, 0)
	added := func(l membership.List) (membership.List, error) {
		return l.Add(membership.Peer{ID: "4", Address: "host-4:1"}, now)
	}
	leaving := func(l membership.List) (membership.List, error) { return l.Remove("3", now) }
	unrecorded := func(h *membership.Hello) { h.Upgrade = membership.Supported }
	earlier := func(h *membership.Hello) { h.Upgrade = "" } // even if it supports the version
	uncached := func(h *membership.Hello) { h.InitialMembers = nil }
	old := list(t, belowOldest)
	one, two, three := part("1", old), part("2", old), part("3", old)
	agents := with(part("1", nil), func(h *membership.Hello) {
		h.Upgrade, h.InitialMembers = membership.Supported, []membership.InitialMember{{ID: "1", Disk: "disk-1"}}
	})

	for name, c := range map[string]struct {
		self    membership.Hello
		answers []membership.Hello
		do      membership.Action
		says    string
	}{
		"an upgraded cluster needs no peer": {part("1", list(t)), nil, membership.Proceed, ""},
		"a new cluster needs no peer":       {part("1", nil), nil, membership.Proceed, ""},
		"node.json is behind the list":      {with(part("1", list(t)), unrecorded), nil, membership.Record, ""},
		"an agent has founded the cluster":  {agents, nil, membership.Record, ""},
		"members.json was deleted":          {with(part("1", nil), uncached), nil, membership.Proceed, ""},
		"an old directory without it":       {with(with(part("1", nil), uncached), unrecorded), nil, membership.Wait, "no answer from nodes 2, 3"},
		"a majority is not enough":          {with(one, unrecorded), []membership.Hello{two}, membership.Wait, "(no answer from node 3): if a member is gone"},
		"both kinds are named": {
			with(one, unrecorded), []membership.Hello{with(two, earlier)},
			membership.Wait, "an earlier release runs on node 2; no answer from node 3",
		},
		"no list and no peers": {
			with(with(with(part("1", nil), uncached), unrecorded), func(h *membership.Hello) { h.Peers = nil }), nil,
			membership.Wait, "--peers",
		},
		"a leaving member counts":  {part("1", list(t, belowOldest, leaving)), []membership.Hello{two}, membership.Wait, "node 3"},
		"an expected one does not": {part("1", list(t, belowOldest, added)), []membership.Hello{two, three}, membership.Proceed, ""},
		"another disk does not answer for a member": {
			one, []membership.Hello{two, with(three, func(h *membership.Hello) { h.Disk = "fresh" })},
			membership.Wait, "no answer from node 3",
		},
		"all support it":       {with(one, unrecorded), []membership.Hello{with(two, unrecorded), three}, membership.Record, ""},
		"one has not recorded": {one, []membership.Hello{with(two, unrecorded), three}, membership.Wait, "node 2 to record"},
		"one was rolled back":  {one, []membership.Hello{with(two, earlier), three}, membership.Wait, "an earlier release runs on node 2"},
		"all have recorded it": {one, []membership.Hello{two, three}, membership.Proceed, ""},
	} {
		answers := map[string]membership.Hello{}
		for _, a := range c.answers {
			answers[a.Node] = a
		}
		if d := membership.DecideUpgrade(c.self, answers); d.Do != c.do || !strings.Contains(d.Reason, c.says) {
			t.Errorf("%s: got %v (%s), want %v (%s)", name, d.Do, d.Reason, c.do, c.says)
		}
	}
}

// Members are upgraded and rolled back at random, and hear each other now and then. None proceeds
// while another could still run an earlier release, and all proceed once all are upgraded.
func TestNoMemberProceedsBesideOneThatCanBeRolledBack(t *testing.T) {
	old, ids := list(t, belowOldest), []string{"1", "2", "3"}
	property.Check(t, func(t *rapid.T) {
		recorded, rolledBack := map[string]bool{}, map[string]bool{}
		hello := func(id string) membership.Hello {
			h := part(id, old)
			if rolledBack[id] {
				h.Upgrade = ""
			} else if !recorded[id] {
				h.Upgrade = membership.Supported
			}
			return h
		}
		poll := func(id string, heard func() bool) membership.Action {
			answers := map[string]membership.Hello{}
			for _, p := range hello(id).JoinedPeers() {
				if heard() {
					answers[p.ID] = hello(p.ID)
				}
			}
			action := membership.DecideUpgrade(hello(id), answers).Do
			if action == membership.Record {
				recorded[id] = true
			}
			if action == membership.Proceed && len(recorded) < len(ids) {
				t.Fatalf("node %s proceeds, although only %v have recorded the version", id, recorded)
			}
			return action
		}
		for range rapid.IntRange(0, 30).Draw(t, "steps") {
			id := rapid.SampledFrom(ids).Draw(t, "node")
			if rolledBack[id] = !recorded[id] && rapid.Bool().Draw(t, "rolled back"); !rolledBack[id] {
				poll(id, func() bool { return rapid.IntRange(0, 3).Draw(t, "heard") > 0 })
			}
		}
		clear(rolledBack)
		for _, id := range ids {
			poll(id, func() bool { return true })
		}
		for _, id := range ids {
			if action := poll(id, func() bool { return true }); action != membership.Proceed {
				t.Fatalf("node %s decides to %v, although all are upgraded", id, action)
			}
		}
	})
}
