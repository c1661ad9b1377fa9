package node

import (
	"errors"
	"sync/atomic"
	"testing"

	"ursula/core/base/feature"
	"ursula/core/node/replica"
	"ursula/core/store"
	"ursula/core/stream"
)

// While some member runs an earlier version, groups go on by its rules, and refuse what it does not
// know. They follow the newest rules with the first command after that.
func TestAGroupIsUpgradedOnceAllMembersAre(t *testing.T) {
	var common atomic.Uint64
	known := func(c *trio) {
		c.tune = func(o *Options) { o.Cluster.FeatureVersion = common.Load }
	}
	onTrio(t, known, func(t *testing.T, c *trio) {
		leader, follow := c.leads("v1/a")
		unknown := func(n *Node) error {
			_, err := n.proposer.Propose(t.Context(), n.groups.CurrentGroup("v1/a"), &stream.Command{Op: stream.OpUpgrade + 1, Name: "v1/a"})
			return err
		}
		mustCreate(t, follow[0].Node, creation("v1/a", "text/plain"))
		if featureVersion := leader.group("v1/a").FeatureVersion(); featureVersion != 0 {
			t.Errorf("the group has level %d before all members know it", featureVersion)
		}
		for _, p := range c.peers {
			if err := unknown(p.Node); !errors.Is(err, store.ErrUnavailable) || !errors.Is(err, replica.ErrEarlierVersion) {
				t.Errorf("node %s, asked for what some members do not know: %v", p.id, err)
			}
			if _, err := p.Create(t.Context(), creation("docs/a", "text/plain")); !errors.Is(err, replica.ErrEarlierVersion) {
				t.Errorf("node %s, asked for a stream in a bucket that some members do not know: %v", p.id, err)
			}
		}
		for want := uint64(1); want <= feature.Newest+1; want++ {
			// The members may be newer than the edge.
			common.Store(want)
			mustAppend(t, follow[1].Node, addition("v1/a", "text/plain", []byte("x")))
			if featureVersion := leader.group("v1/a").FeatureVersion(); featureVersion != min(want, feature.Newest) {
				t.Errorf("the group has level %d when all members know level %d", featureVersion, want)
			}
		}
		if err := unknown(leader.Node); err != nil {
			t.Errorf("after the upgrade: %v", err)
		}
	})
}

// Nobody sees a new node at an earlier feature version.
func TestANewNodeFollowsTheNewestRules(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *Node) {
		mustCreate(t, n, creation("v1/a", "text/plain"))
		if featureVersion := n.group("v1/a").FeatureVersion(); featureVersion != feature.Newest {
			t.Errorf("the group has level %d", featureVersion)
		}
	})
}
