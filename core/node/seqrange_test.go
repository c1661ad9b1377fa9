package node

import (
	"errors"
	"sync/atomic"
	"testing"

	"ursula/core/store"
	"ursula/core/stream"
)

func TestARangeOfSequenceNumbersWaitsForAllMembers(t *testing.T) {
	var common atomic.Uint64
	known := func(c *trio) { c.tune = func(o *Options) { o.Cluster.FeatureVersion = common.Load } }
	onTrio(t, known, func(t *testing.T, c *trio) {
		common.Store(1)
		leader, followers := c.leads("v1/a")
		if _, err := leader.Create(t.Context(), creation("v1/a", "text/plain")); err != nil {
			t.Fatal(err)
		}
		send := func() (stream.Result, error) {
			lines := addition("v1/a", "text/plain", []byte("a\nb\nc\n"))
			lines.Producer, lines.SeqSpan = stream.Producer{ID: "p", Seq: 2}, 2
			return followers[0].Append(t.Context(), lines)
		}
		if _, err := send(); !errors.Is(err, store.ErrNoSeqRange) {
			t.Fatalf("before the upgrade: %v", err)
		}
		common.Store(2)
		for _, duplicate := range []bool{false, true} {
			if r, err := send(); err != nil || r.Duplicate != duplicate || r.Producer.Seq != 2 || r.Next.Position != 6 {
				t.Fatalf("after the upgrade: %+v, %v", r, err)
			}
		}
	})
}

// A follower may apply the upgrade of a group before it gets the member list that caused it.
func TestAnUpgradedGroupTakesARangeFromGoroutinesAndEventLoops(t *testing.T) {
	var common atomic.Uint64
	known := func(c *trio) {
		c.tune = func(o *Options) {
			o.Cluster.Calls, o.Cluster.FeatureVersion = starter{o.Cluster.Calls, c, nil}, common.Load
		}
	}
	onTrio(t, known, func(t *testing.T, c *trio) {
		common.Store(2)
		leader, followers := c.leads("v1/a")
		mustCreate(t, leader.Node, creation("v1/a", "text/plain"))
		settled()
		common.Store(1)
		appends := pipelined(t, "v1/a", "p", "a b")
		for i, a := range appends {
			a.Command.Producer.Seq, a.Command.SeqSpan = uint64(2*i+1), 1
		}
		wantAppended(t, followers[0].Node, appends[:1])
		mustAppend(t, followers[0].Node, &appends[1].Command)
		c.wantContent("v1/a", "ab")
	})
}
