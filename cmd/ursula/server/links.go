package server

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/base/rpc"

	"ursula/cmd/ursula/config"
	"ursula/control/membership"
	"ursula/core/replication/forward"
	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/nodetls"
)

// openLinks begins to listen for the other nodes. Whom it admits follows the
// membership; a newcomer may call, to say hello and to ask to join.
func (c *cluster) openLinks() (err error) {
	l, err := c.env.Listen(c.config.Listen)
	if err != nil {
		return fmt.Errorf("listen for the cluster: %w", err)
	}
	c.links, err = transport.New(transport.Options{
		Identity: func() transport.Identity { return transport.Identity(c.identity()) },
		Listener: l, Dial: c.env.Dial, Admit: c.admit, Edges: edgeRights(), TLS: tlsFiles(c.config.TLS), Logger: c.log,
	})
	if err != nil {
		return errors.Join(fmt.Errorf("listen for the cluster: %w", err), l.Close())
	}
	c.raft = rafttransport.New(c.links, rafttransport.Options{Node: c.config.NodeID})
	c.memory.Hear(c.acknowledged)
	c.handle()
	c.reach(c.members.List())
	return nil
}

// identity is what this node says of itself on connections.
func (c *cluster) identity() membership.Identity {
	id := c.directory.Identity()
	return membership.Identity{Cluster: id.Cluster, Node: id.NodeID, Disk: id.Disk}
}

func tlsFiles(t config.TLSFiles) *nodetls.Files {
	if t == (config.TLSFiles{}) {
		return nil
	}
	return &nodetls.Files{Cert: t.Cert, Key: t.Key, CA: t.CA}
}

func (c *cluster) admit(peer transport.Identity, class transport.Class) error {
	err := membership.Admit(c.members.List(), c.identity(), membership.Identity(peer))
	if errors.Is(err, membership.ErrNewcomer) && class == transport.ClassCall {
		return nil
	}
	return err
}

// reach tells the transport where the others are.
func (c *cluster) reach(r membership.List) {
	addresses := c.addresses(r)
	delete(addresses, c.config.NodeID)
	c.links.SetPeers(addresses)
}

// addresses are those of the members by the member list, or by --peers as long as there is none.
func (c *cluster) addresses(r membership.List) map[string]string {
	addresses := c.config.Peers.Addresses()
	if r.Version > 0 {
		addresses = make(map[string]string)
		for _, m := range r.Members {
			addresses[m.ID] = m.Address
		}
	}
	return addresses
}

func (c *cluster) handle() {
	for m, h := range map[rpc.Method]rpc.Handler{
		rpc.Hello:        c.answerHello,
		rpc.Join:         c.answerJoin,
		rpc.Report:       c.answerReport,
		rpc.Transfer:     c.answerTransfer,
		rpc.TakeOver:     c.answerTakeOver,
		rpc.Acknowledged: c.answerAcknowledged,
		rpc.Backups:      c.answerBackups,
		rpc.Statuses:     c.answerStatuses,
		rpc.Count:        c.answerCount,
		rpc.Metadata:     c.answerMetadata,
		rpc.Listen:       c.answerListen,
		rpc.Changes:      c.answerChanges,
		rpc.Resync:       c.answerResync,
		rpc.Buckets:      c.answerBuckets,
		rpc.Status:       c.answerStatus,
	} {
		c.links.Handle(m, h)
	}
	for _, m := range forward.Methods() {
		c.links.Handle(m, c.forwarded(m))
	}
	c.links.HandlePromptly(rpc.ReadIndex, func(from string, payload []byte) ([]byte, bool) {
		if s := c.server.Load(); s != nil {
			return s.ReadIndexPromptly(from, payload)
		}
		return nil, false
	})
	c.links.HandleLater(rpc.Propose, func(from string, payload []byte, reply *transport.Reply) bool {
		s := c.answering(from)
		return s != nil && s.Begin(payload, reply)
	})
}

// forwarded hands a call to the node, once there is one.
func (c *cluster) forwarded(m rpc.Method) rpc.Handler {
	return func(ctx context.Context, from string, payload []byte) ([]byte, error) {
		if s := c.answering(from); s != nil {
			return s.Answer(ctx, m, from, payload)
		}
		return forward.NotServing(m)
	}
}

// answering returns what answers the calls of a node or an edge, nil until the node is open.
func (c *cluster) answering(from string) *forward.Server {
	if transport.IsEdge(from) {
		return c.edges.Load()
	}
	return c.server.Load()
}
