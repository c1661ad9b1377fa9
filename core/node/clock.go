package node

import (
	"sync/atomic"
	"time"

	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// clockJump is by how much a clock must be off to be told of.
const clockJump = time.Minute

// offForLong is from when on a start tells what expired while the server was off: for all it
// knows, its clock may have jumped ahead.
const offForLong = time.Hour

// clock compares the node's clock with its own past and with those of other nodes, and tells
// of every jump once. It changes nothing: expiry goes by the clock as it is. The expiry,
// which has most to lose by it, is its only user.
type clock struct {
	node  *Node
	began time.Time // on the monotonic clock
	jumps atomic.Uint64

	looked bool
	lead   time.Duration   // of the clock over the time that has passed since began
	behind bool            // the newest change, as was told
	off    map[string]bool // other nodes' clocks, as was told
}

func newClock(n *Node) *clock { return &clock{node: n, began: time.Now(), off: make(map[string]bool)} }

// look compares. changed is when the newest change was made before now, and expired how many
// streams were then found expired.
func (c *clock) look(now, changed time.Time, expired int) {
	lead := now.Sub(time.UnixMilli(0)) - time.Since(c.began)
	jump, past := lead-c.lead, now.Sub(changed)
	c.lead = lead
	switch {
	case c.looked && off(jump):
		c.tell("clock jumped", "by", jump.Round(time.Second))
	case past < -clockJump && !c.behind:
		c.tell("clock is behind the newest change", "by", -past.Round(time.Second))
	case !c.looked && past > offForLong && expired > 0:
		c.tell("streams expired since the newest change: if the clock is wrong, correct it, and they are back",
			"streams", expired, "since", past.Round(time.Second))
	}
	c.looked, c.behind = true, past < -clockJump
	c.compare()
}

// compare looks at the clocks of those who lead groups here, as of their last answers. Of
// several answers the one that is off most counts, or old ones would be told of again.
func (c *clock) compare() {
	ahead := make(map[string]time.Duration)
	for _, g := range c.node.replicas() {
		if e, ok := g.engine.(*forward.Engine); ok {
			if leader, by := e.Skew(); by.Abs() >= ahead[leader].Abs() {
				ahead[leader] = by
			}
		}
	}
	for peer, by := range ahead {
		if off(by) && !c.off[peer] {
			c.tell("another node's clock differs", "node", peer, "ahead", by.Round(time.Second))
		}
		c.off[peer] = off(by)
	}
}

func off(d time.Duration) bool { return d.Abs() > clockJump }

func (c *clock) tell(what string, how ...any) {
	c.jumps.Add(1)
	c.node.options.Logger.Warn(what, how...)
}

// changed is the time of the newest change in the groups that the node leads; now if there is
// none.
func (n *Node) changed(now time.Time) time.Time {
	var newest int64
	for _, g := range n.replicas() {
		if g.engine.Leads() {
			g.engine.Replica().View(func(m *stream.Machine) { newest = max(newest, m.Time()) })
		}
	}
	if newest == 0 {
		return now
	}
	return time.UnixMilli(newest)
}
