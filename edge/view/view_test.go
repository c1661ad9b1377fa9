package view

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/feature"
)

// cluster is some nodes by address, which all know the same list.
type cluster struct {
	nodes   map[string]string // id, by address
	list    membership.List
	placed  placement.Placement
	reached map[string]string // last argument of Reach
	asked   []string
}

var errGone = errors.New("no node there")

func (c *cluster) Find(_ context.Context, address string) (string, error) {
	if id := c.nodes[address]; id != "" {
		return id, nil
	}
	return "", errGone
}

func (c *cluster) Hello(_ context.Context, id string, known uint64) (h membership.Hello, err error) {
	c.asked = append(c.asked, id)
	if c.nodes[c.reached[id]] != id {
		return h, errGone
	}
	if c.placed.Version != known {
		h.Placement, err = c.placed.Encode()
	}
	h.List = &c.list
	return h, err
}

func (c *cluster) Reach(addresses map[string]string) { c.reached = addresses }

func list(version uint64, members ...membership.Member) membership.List {
	return membership.List{Cluster: "c", Groups: 3, Version: version, Members: members, Decided: feature.Oldest}
}

func at(id, address string) membership.Member { return membership.Member{ID: id, Address: address} }

// newView returns a view that has found the cluster.
func newView(t *testing.T, c *cluster, addresses ...string) *View {
	v := New(Options{Nodes: c, Addresses: addresses, Log: slog.New(slog.DiscardHandler)})
	if err := v.Find(t.Context()); err != nil {
		t.Fatal(err)
	}
	return v
}

// TestTheViewFollowsTheCluster begins with one address of two that answers. The cluster moves to
// other nodes, and later all of them are known by new addresses only.
func TestTheViewFollowsTheCluster(t *testing.T) {
	c := &cluster{nodes: map[string]string{"b": "2", "c": "3"}, list: list(1, at("2", "b"), at("3", "c"))}
	v := newView(t, c, "a", "b")
	c.list = list(2, at("3", "c"), at("4", "d"))
	c.nodes["d"] = "4"
	settle(t, v, 2)
	if want := map[string]string{"3": "c", "4": "d"}; !maps.Equal(c.reached, want) {
		t.Errorf("reaches %v, want %v", c.reached, want)
	}
	c.nodes = map[string]string{"b": "4"}
	c.list = list(3, at("4", "b"))
	settle(t, v, 3)
}

func TestAnEdgeWaitsForAnOlderCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{nodes: map[string]string{"a": "1"}, list: list(1, at("1", "a"))}
		c.list.Decided = feature.Oldest - 1
		var v *View
		var reason error
		v = New(Options{Nodes: c, Addresses: []string{"a"}, Log: slog.New(slog.DiscardHandler), Waiting: func(err error) {
			if reason = err; v.List().Version != 0 {
				t.Errorf("adopted the list %+v", v.List())
			}
			c.list = list(2, at("1", "a"))
		}})
		if err := v.Find(t.Context()); err != nil || v.List().Version != 2 {
			t.Errorf("after the upgrade: got the error %v and the list %+v", err, v.List())
		}
		if reason == nil || !strings.Contains(reason.Error(), "has feature version 8") {
			t.Errorf("waited because of %v, want the feature version", reason)
		}
	})
}

// TestTheAgeOfTheView grows from the last answer on, and not while members say nothing new.
func TestTheAgeOfTheView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{nodes: map[string]string{"a": "1"}, list: list(1, at("1", "a"))}
		v := newView(t, c, "a")
		for _, row := range []struct {
			answers bool
			age     time.Duration
		}{{true, 0}, {false, time.Minute}, {false, 2 * time.Minute}, {true, 0}} {
			if c.nodes = nil; row.answers {
				c.nodes = map[string]string{"a": "1"}
			}
			time.Sleep(time.Minute)
			if v.round(t.Context()); v.Age() != row.age {
				t.Errorf("answers: %v; the view is %v old, want %v", row.answers, v.Age(), row.age)
			}
		}
	})
}

// settle wants the version after one round.
func settle(t *testing.T, v *View, version uint64) {
	t.Helper()
	v.round(t.Context())
	if got := v.List().Version; got != version {
		t.Errorf("the view has version %d of the members, want %d", got, version)
	}
}

// TestAnotherClusterIsRefused lets the only node be one of another cluster, with a newer list.
func TestAnotherClusterIsRefused(t *testing.T) {
	c := &cluster{nodes: map[string]string{"a": "1"}, list: list(1, at("1", "a"))}
	v := newView(t, c, "a")
	c.list = membership.List{Cluster: "other", Groups: 5, Version: 9, Members: c.list.Members}
	settle(t, v, 1)
}

// TestTheViewKnowsWhereGroupsAre by the newest placement; without one every member may have all of
// them.
func TestTheViewKnowsWhereGroupsAre(t *testing.T) {
	c := &cluster{nodes: map[string]string{"a": "1", "b": "2"}, list: list(1, at("1", "a"), at("2", "b"))}
	v := newView(t, c, "a")
	for _, row := range []struct {
		version uint64 // version that the nodes know
		on      string
		want    []string
	}{{0, "", []string{"1", "2"}}, {2, "2", []string{"2"}}, {1, "1", []string{"2"}}, {3, "1", []string{"1"}}} {
		if row.version > 0 {
			c.placed = placement.Placement{Version: row.version, Groups: [][]string{{"1", "2"}, {row.on}}}
		}
		v.round(t.Context())
		if got := v.Replicas(1); !slices.Equal(got, row.want) {
			t.Errorf("version %d: group 1 is on %v, want %v", row.version, got, row.want)
		}
	}
}
