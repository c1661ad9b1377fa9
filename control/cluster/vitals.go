package cluster

import (
	"context"
	"encoding/json"

	"ursula/control/health/watchdog"
	"ursula/control/placement"
	"ursula/core/base/rpc"
	"ursula/core/node"
)

const vitalsCall = rpc.JSON[watchdog.Poll, watchdog.Vitals](rpc.Vitals)

// Watch starts the watchdog of a member with an open node, and answers the polls of the others. It
// sets o.Cluster.
func (m *Member) Watch(n *node.Node, o watchdog.Options) *watchdog.Watchdog {
	o.Cluster = &watchedCluster{member: m, standby: n.Standby()}
	w := watchdog.Start(o)
	m.watchdog, m.failover.crashed = w, w.Crashed
	answer := func(from string, payload []byte) ([]byte, error) {
		var poll watchdog.Poll
		if err := json.Unmarshal(payload, &poll); err != nil {
			return nil, err
		}
		return json.Marshal(w.Vitals(from, poll))
	}
	m.Links.Handle(rpc.Vitals, func(_ context.Context, from string, payload []byte) ([]byte, error) { return answer(from, payload) })
	// Answer inline, because the caller measures the round trip.
	m.Links.HandleInline(rpc.Vitals, func(from string, payload []byte) ([]byte, bool) {
		vitals, err := answer(from, payload)
		return vitals, err == nil
	})
	return w
}

// Health describes the member now. It is zero until Start, and does not block.
func (m *Member) Health() placement.Health {
	if r := m.Reconciler(); r != nil {
		return r.OwnHealth()
	}
	return placement.Health{}
}

// watchedCluster implements watchdog.Cluster.
type watchedCluster struct {
	member  *Member
	standby *node.Standby
	abandon bool // the last call of Suspend has suspended a replica
}

// Connected implements watchdog.Cluster.
func (c *watchedCluster) Connected() map[string]bool {
	connected := map[string]bool{}
	for _, id := range c.member.Links.PeerIDs() {
		connected[id] = c.member.Links.Connected(id)
	}
	return connected
}

// Poll implements watchdog.Cluster.
func (c *watchedCluster) Poll(ctx context.Context, peer string, poll watchdog.Poll) (watchdog.Vitals, error) {
	return vitalsCall.Ask(ctx, c.member.Links, peer, poll)
}

// Suspend implements watchdog.Cluster. A suspended replica answers its proposals and refuses new
// calls, but a call that waits for the disk elsewhere cannot be interrupted. So the next Suspend
// disconnects the callers, who then ask another node.
func (c *watchedCluster) Suspend(successors []string) {
	if c.abandon {
		c.member.Links.AbandonCalls()
	}
	c.abandon = c.standby.Suspend(successors)
}

// Resigned implements watchdog.Cluster.
func (c *watchedCluster) Resigned(peer string) { c.member.failover.elections.Resigned(peer) }

// Changed implements watchdog.Cluster.
func (c *watchedCluster) Changed() { c.member.wake() }
