package server

import (
	"context"
	"fmt"
	"time"

	"ursula/core/base/rpc"

	"ursula/cmd/ursula/config"
	"ursula/control/membership"
	"ursula/control/membership/bootstrap"
	"ursula/control/membership/memberlist"
	"ursula/control/membership/rollback"
	"ursula/core/node"
)

// openMembership opens the links and returns once this node is part of a cluster.
func (c *cluster) openMembership(ctx context.Context, groups int, steps *starting) (err error) {
	if c.members, err = memberlist.Open(c.directory, c.changed, c.placed); err != nil {
		return err
	}
	if c.memory, err = rollback.Open(c.directory, c.members.List, c.log); err != nil {
		return err
	}
	if groups == 0 {
		groups = node.DefaultGroups()
	}
	c.bootstrap = &bootstrap.Bootstrap{
		Directory: directoryPort{c.directory}, Members: c.members, Peers: bootstrapPort{c},
		Listed: peers(c.config), Address: address(c.config), Traits: c.traits(), Groups: groups, Step: steps.at, Log: c.log,
	}
	if err := c.openLinks(); err != nil {
		return err
	}
	if err := c.bootstrap.Run(ctx); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	c.locate()
	return c.checkStore()
}

// directoryPort is the data directory as a bootstrap sees it.
type directoryPort struct{ *node.Directory }

// Describe implements bootstrap.Directory.
func (d directoryPort) Describe() membership.Hello {
	id, store := d.Identity(), d.Store()
	return membership.Hello{
		Node: id.NodeID, Disk: id.Disk, Cluster: id.Cluster, Groups: id.Groups, Empty: !id.Begun,
		Origin: membership.Origin{Store: store.Store, Epoch: store.Epoch, Parent: store.Parent},
	}
}

// bootstrapPort carries the questions of a bootstrap.
type bootstrapPort struct{ cluster *cluster }

// Hello implements bootstrap.Peers.
func (p bootstrapPort) Hello(ctx context.Context, peer string, hello []byte) ([]byte, error) {
	return p.cluster.links.Call(ctx, peer, rpc.Hello, hello)
}

// Join implements bootstrap.Peers.
func (p bootstrapPort) Join(ctx context.Context, peer string, hello []byte) ([]byte, error) {
	return p.cluster.links.Call(ctx, peer, rpc.Join, hello)
}

func peers(c config.Cluster) (peers []membership.Peer) {
	for id, address := range c.Peers.Addresses() {
		peers = append(peers, membership.Peer{ID: id, Address: address})
	}
	return peers
}

// address is where the others reach this node.
func address(c config.Cluster) string {
	if listed, ok := c.Peers.Addresses()[c.NodeID]; ok {
		return listed
	}
	return c.Listen
}

// first is the member list that the cluster begins with, of version 0 on a node that is no
// founder.
func (c *cluster) first() membership.List {
	founders := c.members.Founders()
	if len(founders) == 0 {
		return membership.List{}
	}
	id := c.directory.Identity()
	r, err := membership.First(id.Cluster, id.Groups, founders, time.Now())
	if err != nil {
		c.log.Error("cluster: first member list", "error", err) // Decide has judged the founders
	}
	return r
}

// changed follows the member list.
func (c *cluster) changed(r membership.List) {
	c.locate()
	if c.links != nil {
		c.reach(r)
	}
	c.reachBus(r)
	if k := c.reconciler.Load(); k != nil {
		k.Wake()
	}
}
