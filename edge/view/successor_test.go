package view

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/membership"
)

// withOrigin is a cluster that tells its origin.
type withOrigin struct {
	*cluster
	origin membership.Origin
}

func (c withOrigin) Hello(ctx context.Context, id string, known uint64) (membership.Hello, error) {
	h, err := c.cluster.Hello(ctx, id, known)
	h.Origin = c.origin
	return h, err
}

// stranger is another cluster at all addresses.
type stranger struct {
	origin     membership.Origin
	unreadable bool
}

func (s stranger) Visit(context.Context, string, string) (membership.Hello, error) {
	return membership.Hello{List: &membership.List{Cluster: "other", Version: 1}, Origin: s.origin}, nil
}

func (s stranger) Reads(context.Context, membership.Origin) bool { return !s.unreadable }

func viewOf(own, want membership.Origin) *View {
	c := &cluster{nodes: map[string]string{"x:1": "a"}, list: list(1, at("a", "x:1"))}
	return New(Options{Nodes: withOrigin{c, own}, Addresses: []string{"x:1"}, Origin: want, Log: slog.New(slog.DiscardHandler)})
}

func TestWhichClustersAnEdgeFollows(t *testing.T) {
	own, copied := membership.Origin{Store: "s", Epoch: 2}, membership.Origin{Store: "t", Epoch: 1, Parent: "s"}
	for name, c := range map[string]struct {
		own           membership.Origin
		found         stranger
		lost, follows bool
	}{
		"restored":                         {own, stranger{origin: membership.Origin{Store: "s", Epoch: 3}}, true, true},
		"restored, and old members answer": {own, stranger{origin: membership.Origin{Store: "s", Epoch: 3}}, false, true},
		"recovered into another store":     {own, stranger{origin: copied}, true, true},
		"a copy beside the original":       {own, stranger{origin: copied}, false, false},
		"a store that the edge lacks":      {own, stranger{origin: copied, unreadable: true}, true, false},
		"the cluster before":               {own, stranger{origin: membership.Origin{Store: "s", Epoch: 1}}, true, false},
		"the original of a copy":           {copied, stranger{origin: own}, true, false},
		"the same epoch":                   {own, stranger{origin: own}, true, false},
		"foreign":                          {own, stranger{origin: membership.Origin{Store: "u", Epoch: 9}}, true, false},
		"no origins":                       {membership.Origin{}, stranger{origin: membership.Origin{Epoch: 1}}, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := viewOf(c.own, membership.Origin{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := v.Find(ctx); err != nil {
				t.Fatal(err)
			}
			if !c.lost {
				go v.Run(ctx)
			}
			if next, err := v.AwaitSuccessor(ctx, c.found); (err == nil) != c.follows || err == nil && next != c.found.origin {
				t.Errorf("%s: %+v, %v", name, next, err)
			}
		})
	}
}

func TestAnEdgeThatFollowsDoesNotGoBack(t *testing.T) {
	want := membership.Origin{Store: "s", Epoch: 2}
	for told, accepted := range map[membership.Origin]bool{
		want: true, {Store: "s", Epoch: 3}: true, {Store: "s", Epoch: 1}: false, {Store: "u", Epoch: 2}: false, {}: false,
	} {
		v := viewOf(told, want)
		if err := v.search(t.Context()); (err == nil) != accepted || (v.List().Version != 0) != accepted {
			t.Errorf("%+v: %v", told, err)
		}
	}
}
