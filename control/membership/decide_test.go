package membership_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/control/membership"
	"ursula/core/base/feature"
)

// current are the traits of a node that runs this release.
func current() membership.Traits {
	return membership.Traits{Extensions: true, FeatureVersion: feature.Oldest}
}

// empty is a node that has just been installed.
func empty(id string, peers ...string) membership.Hello {
	h := membership.Hello{Node: id, Address: "host-" + id + ":1", Disk: "disk-" + id, Groups: 8, Empty: true, Traits: current()}
	for _, p := range peers {
		h.Peers = append(h.Peers, membership.Peer{ID: p, Address: "host-" + p + ":1"})
	}
	return h
}

// part is node id as a member of the cluster that 1, 2 and 3 have founded.
func part(id string, list *membership.List) membership.Hello {
	h := empty(id, "1", "2", "3")
	h.Empty, h.InitialMembers, h.List = false, initialMembers("1", "2", "3"), list
	h.Cluster, h.Upgrade = membership.ClusterID(h.InitialMembers), membership.Recorded
	return h
}

func initialMembers(ids ...string) (all []membership.InitialMember) {
	for _, id := range ids {
		all = append(all, membership.InitialMember{ID: id, Address: "host-" + id + ":1", Disk: "disk-" + id, Traits: current()})
	}
	return all
}

// with changes a hello.
func with(h membership.Hello, change func(*membership.Hello)) membership.Hello {
	change(&h)
	return h
}

func list(t *testing.T, changes ...func(membership.List) (membership.List, error)) *membership.List {
	all := initialMembers("1", "2", "3")
	r, err := membership.First(membership.ClusterID(all), 8, all, time.Unix(0, 0))
	for _, change := range changes {
		if err != nil {
			t.Fatal(err)
		}
		r, err = change(r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &r
}

func TestANodeDecidesHowItBegins(t *testing.T) {
	now := time.Unix(0, 0)
	four := membership.Peer{ID: "4", Address: "host-4:1"}
	added := func(r membership.List) (membership.List, error) { return r.Add(four, now) }
	joined := func(r membership.List) (membership.List, error) { return r.Join(four, "disk-4", current()) }
	removed := func(r membership.List) (membership.List, error) { return r.Remove("2", now) }
	gone := func(r membership.List) (membership.List, error) {
		m, _ := r.Find("2")
		return r.Removed(m, now)
	}
	replaced := func(r membership.List) (membership.List, error) {
		return r.Replace("2", membership.Peer{ID: "2", Address: "host-2:1"}, now)
	}
	newDisk := func(h *membership.Hello) { h.Disk = "fresh" }
	used := func(h *membership.Hello) { h.Empty = false }
	earlier := func(h *membership.Hello) { h.FeatureVersion = feature.Oldest - 1 }
	two, other := empty("2", "1", "2", "3"), empty("4", "1", "2", "3", "4")

	for name, c := range map[string]struct {
		self    membership.Hello
		answers []membership.Hello
		do      membership.Action
		says    string
	}{
		"empty and alone":                  {empty("1"), nil, membership.Refuse, "whether a cluster already exists"},
		"empty and alone by its list":      {empty("1", "1"), nil, membership.Refuse, "whether a cluster already exists"},
		"a server of one node grows":       {with(empty("1"), func(h *membership.Hello) { h.Empty = false }), nil, membership.Bootstrap, "cluster of 1"},
		"it grows by its list":             {with(empty("1", "1"), func(h *membership.Hello) { h.Empty = false }), nil, membership.Bootstrap, "cluster of 1"},
		"all empty":                        {two, []membership.Hello{empty("1", "3", "2", "1"), empty("3", "1", "2", "3")}, membership.Bootstrap, "cluster of 3"},
		"one is silent":                    {two, []membership.Hello{empty("1", "1", "2", "3")}, membership.Wait, "no answer yet from 3=host-3:1"},
		"nobody answers":                   {two, nil, membership.Wait, "1=host-1:1, 3=host-3:1"},
		"streams of its own":               {with(two, used), []membership.Hello{empty("1", "1", "2", "3"), empty("3", "1", "2", "3")}, membership.Bootstrap, "cluster of 1"},
		"streams, and a silent peer":       {with(two, used), []membership.Hello{empty("1", "1", "2", "3")}, membership.Wait, "no answer yet from 3"},
		"two with streams":                 {with(two, used), []membership.Hello{empty("1", "1", "2", "3"), with(empty("3", "1", "2", "3"), used)}, membership.Refuse, "and so does node 3"},
		"a peer with streams":              {two, []membership.Hello{with(empty("1", "1", "2", "3"), func(h *membership.Hello) { h.Empty = false }), empty("3", "1", "2", "3")}, membership.Wait, "node 1 holds streams"},
		"streams, after other groups":      {two, []membership.Hello{with(empty("1", "1", "2", "3"), func(h *membership.Hello) { h.Groups = 16 }), with(empty("3", "1", "2", "3"), used)}, membership.Wait, "node 3 holds streams"},
		"other peers":                      {two, []membership.Hello{empty("1", "1", "2"), empty("3", "1", "2", "3")}, membership.Refuse, "node 1 was started with other --peers (1=host-1:1,2=host-2:1)"},
		"other groups":                     {two, []membership.Hello{with(empty("1", "1", "2", "3"), func(h *membership.Hello) { h.Groups = 16 }), empty("3", "1", "2", "3")}, membership.Refuse, "16 groups"},
		"ids without an order":             {empty("3", "3", "10", "2b"), []membership.Hello{empty("10", "3", "10", "2b"), empty("2b", "3", "10", "2b")}, membership.Refuse, "have no order"},
		"a copied disk":                    {two, []membership.Hello{with(empty("1", "1", "2", "3"), func(h *membership.Hello) { h.Disk = "disk-2" })}, membership.Refuse, "copied"},
		"not on its own list":              {empty("4", "1"), []membership.Hello{empty("1", "1", "2", "3")}, membership.Wait, "do not name node 4"},
		"goes on":                          {part("2", nil), nil, membership.Proceed, ""},
		"others were faster":               {two, []membership.Hello{part("1", nil)}, membership.Bootstrap, "part of cluster"},
		"others have a list already":       {two, []membership.Hello{part("1", list(t))}, membership.Bootstrap, "part of cluster"},
		"lost its disk early":              {with(two, newDisk), []membership.Hello{part("1", nil)}, membership.Refuse, "another disk (disk-2, here fresh)"},
		"lost its disk":                    {with(two, newDisk), []membership.Hello{part("1", list(t))}, membership.Refuse, "recovery.md; otherwise, to put an empty disk in its place: ursula ctl cluster replace 2=host-2:1"},
		"lost its disk, others silent":     {with(two, newDisk), nil, membership.Wait, "no answer"},
		"its old disk is leaving":          {with(two, newDisk), []membership.Hello{part("1", list(t, replaced))}, membership.Wait, "is being removed"},
		"its old disk has left":            {with(two, newDisk), []membership.Hello{part("1", list(t, replaced, gone))}, membership.Join, "joining"},
		"was removed":                      {two, []membership.Hello{part("1", list(t, removed, gone))}, membership.Refuse, "was removed"},
		"early and unknown":                {other, []membership.Hello{part("1", nil)}, membership.Wait, "about to begin"},
		"not added":                        {other, []membership.Hello{part("1", list(t))}, membership.Wait, "ursula ctl cluster add 4=host-4:1"},
		"added":                            {other, []membership.Hello{part("1", list(t, added))}, membership.Join, "joining"},
		"added, one has not heard":         {other, []membership.Hello{part("1", list(t, added)), part("3", list(t))}, membership.Join, "joining"},
		"added to an older cluster":        {other, []membership.Hello{part("1", list(t, added, belowOldest))}, membership.Wait, "must reach feature version 9"},
		"added by an earlier release":      {other, []membership.Hello{with(part("1", list(t, added)), earlier)}, membership.Wait, "an earlier release runs on node 1"},
		"founding with an earlier release": {two, []membership.Hello{empty("1", "1", "2", "3"), with(empty("3", "1", "2", "3"), earlier)}, membership.Wait, "an earlier release runs on node 3"},
		"added at another place":           {with(other, func(h *membership.Hello) { h.Address = "x:1" }), []membership.Hello{part("1", list(t, added))}, membership.Refuse, "expects node 4 at host-4:1"},
		"added, with streams":              {with(other, func(h *membership.Hello) { h.Empty = false }), []membership.Hello{part("1", list(t, added))}, membership.Refuse, "only an empty one can join"},
		"joined":                           {other, []membership.Hello{part("1", list(t, added, joined))}, membership.Proceed, "part of cluster"},
		"another has joined in its name":   {with(other, newDisk), []membership.Hello{part("1", list(t, added, joined))}, membership.Refuse, "another disk"},
		"two clusters":                     {other, []membership.Hello{part("1", nil), with(part("3", nil), func(h *membership.Hello) { h.Cluster = "x" })}, membership.Refuse, "different clusters"},
	} {
		t.Run(name, func(t *testing.T) {
			d := membership.Decide(c.self, byID(c.answers))
			if d.Do != c.do || !strings.Contains(d.Reason, c.says) {
				t.Errorf("%v: %s", d.Do, d.Reason)
			}
			if founded := d.Do == membership.Bootstrap; founded != (len(d.InitialMembers) > 0) || founded && d.Cluster != membership.ClusterID(d.InitialMembers) {
				t.Errorf("%v with initial members %v of %q", d.Do, d.InitialMembers, d.Cluster)
			}
		})
	}
}

// Six initial members need a store that all of them share.
func TestManyNodesFoundOnlyWithOneStore(t *testing.T) {
	ids := []string{"1", "2", "3", "4", "5", "6"}
	in := func(id, store string) membership.Hello {
		return with(empty(id, ids...), func(h *membership.Hello) { h.Store, h.Replicas = store, 3 })
	}
	for other, want := range map[string]membership.Action{"s3://a": membership.Bootstrap, "s3://b": membership.Refuse, "": membership.Refuse} {
		answers := []membership.Hello{in("2", other)}
		for _, id := range ids[2:] {
			answers = append(answers, in(id, "s3://a"))
		}
		d := membership.Decide(in("1", "s3://a"), byID(answers))
		if d.Do != want || want == membership.Refuse && !strings.Contains(d.Reason, "6 initial members are more than 5") {
			t.Errorf("one in %q: %v: %s", other, d.Do, d.Reason)
		}
	}
}

func byID(hellos []membership.Hello) map[string]membership.Hello {
	answers := map[string]membership.Hello{}
	for _, h := range hellos {
		answers[h.Node] = h
	}
	return answers
}

func TestAPeerUnderAnotherNameIsRefused(t *testing.T) {
	d := membership.Decide(empty("1", "1", "2"), map[string]membership.Hello{"2": empty("3", "1", "2")})
	if d.Do != membership.Refuse || !strings.Contains(d.Reason, "host-2:1 calls itself 3") {
		t.Errorf("%v: %s", d.Do, d.Reason)
	}
}

func TestTheClusterIDFollowsFromTheDisks(t *testing.T) {
	all := initialMembers("1", "2", "10")
	id := membership.ClusterID(all)
	if want := "a56369a4455a31bef0fac0f0859f9e24"; id != want {
		t.Errorf("got %s: clusters that exist would be renamed", id)
	}
	for i := range all {
		all[i].Traits = membership.Traits{Zone: "a", Store: "s3://a", Replicas: 3}
	}
	if membership.ClusterID(all) != id {
		t.Error("what the nodes are like counts, though each has every group")
	}
	slices.Reverse(all)
	if membership.ClusterID(all) != id {
		t.Error("the order counts")
	}
	all[0].Disk = "other"
	if membership.ClusterID(all) == id {
		t.Error("the disk does not count")
	}
}
