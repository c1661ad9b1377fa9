package server

import (
	"context"
	"fmt"
	"net"

	"ursula/core/base/rpc"

	"ursula/control/membership"
	"ursula/core/feed"
	"ursula/core/feed/poll"
	"ursula/core/stream"
	"ursula/infra/natsd"
)

// openBus begins to bring tail events of streams that are led elsewhere to those
// who wait for them here. Nothing depends on it: this node's own replicas publish
// the same events a little later, and the leaders of other groups are asked.
func (c *member) openBus(hub *feed.Hub, tune func(*natsd.Options)) (*remoteTails, error) {
	poller := poll.New(poll.Options{
		Hub: hub, Reader: c.node, Here: c.node, Hears: c.hears,
		Whole: func() bool { return true }, // or Lost is called
	})
	options := natsd.Options{
		NodeID: c.config.NodeID, Cluster: c.directory.Identity().Cluster,
		Open: func(ctx context.Context, peer string) (net.Conn, error) {
			return c.Links.Open(ctx, peer, rpc.ServiceTails)
		},
		Relay: c.env.Relay, Listener: c.Links.Service(rpc.ServiceTails), Edges: c.Links.Service(rpc.ServiceEvents),
		Deliver: hub.Hint, Lost: poller.AskAll, Dropped: c.resync.Mark, Logger: c.log,
	}
	if tune != nil {
		tune(&options)
	}
	bus, err := natsd.Start(options)
	if err != nil {
		return nil, fmt.Errorf("open the tail events' bus: %w", err)
	}
	c.bus.Store(bus)
	c.reachBus(c.Members.List())
	c.Go(poller.Run)
	return &remoteTails{bus, poller}, nil
}

// hears reports whether the events of a stream come from the node that is known to lead it.
func (c *member) hears(name stream.Name) bool {
	bus := c.bus.Load()
	return bus != nil && bus.Hears(name) && bus.Reaches(c.node.KnownLeader(name))
}

// reachBus tells the bus who the others are.
func (c *member) reachBus(r membership.List) {
	bus := c.bus.Load()
	if bus == nil || r.Version == 0 {
		return
	}
	var ids []string
	for _, m := range r.Members {
		ids = append(ids, m.ID)
	}
	if err := bus.SetPeers(ids); err != nil {
		c.log.Warn("cluster: tail events do not reach all members; their replicas tell them later", "error", err)
	}
}

// tails implements node.Cluster's Tails.
func (c *member) tails(group uint32, term uint64, events []stream.Event) {
	if bus := c.bus.Load(); bus != nil {
		bus.Publish(group, term, events)
	}
}

// deleted implements node.Cluster's Deleted.
func (c *member) deleted(events []stream.Event) {
	if bus := c.bus.Load(); bus != nil {
		bus.Deleted(events)
	}
}
