package server

import (
	"context"
	"time"

	"ursula/core/base/rpc"

	"ursula/control/membership/detector"
	"ursula/control/membership/rollback"
	"ursula/core/node"
	"ursula/core/replication/election"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/infra/rpc/transport"
)

// detector watches the links to the other members.
func (c *cluster) detector() *detector.Detector {
	return &detector.Detector{
		Links: linksPort{c.links}, Back: c.objects.mirror.Load().Retry, Ended: c.elections.Ended, Log: c.log,
		Unreachable: func(ctx context.Context, id string) { c.elections.Suspect(ctx, id, detector.Timeout) },
	}
}

// newElections returns the failover elections of a cluster that began with so many groups.
func (c *cluster) newElections(groups int) *election.Elections {
	timers := raftgroup.TimersFor(groups)
	return election.New(election.Options{
		Self: c.config.NodeID, Timeout: timers.Heartbeat, Contact: timers.Contact(),
		Replicas: func() (replicas []election.Replica) {
			for _, e := range c.node.Replicas() {
				replicas = append(replicas, e)
			}
			return replicas
		},
		Hears: func(ctx context.Context, peer string, within time.Duration, groups []uint32) ([]bool, error) {
			return forward.Hears(ctx, c.links, peer, within, groups)
		},
	})
}

// linksPort is the transport as the detector sees it: by the connections that carry Raft's
// messages.
type linksPort struct{ *transport.Transport }

// Peers implements detector.Links.
func (p linksPort) Peers() (peers []detector.Peer) {
	for _, status := range p.Transport.Peers() {
		for _, l := range status.Links {
			if l.Class == transport.ClassLog {
				peers = append(peers, detector.Peer{ID: status.ID, Address: status.Address, Connected: l.Connected, Err: l.LastError})
			}
		}
	}
	return peers
}

// Probe implements detector.Links.
func (p linksPort) Probe(ctx context.Context, address string) error {
	_, err := p.Transport.Probe(ctx, address)
	return err
}

// acknowledged gives note what other members have acknowledged to this process.
func (c *cluster) acknowledged(note func(directory string, group uint32, end rollback.LogEnd)) {
	for _, a := range c.raft.Acknowledged() {
		note(a.Disk, a.Group, rollback.LogEnd{Term: a.Term, Index: a.Index})
	}
}

// answerAcknowledged answers rpc.Acknowledged.
func (c *cluster) answerAcknowledged(_ context.Context, _ string, directory []byte) ([]byte, error) {
	return c.memory.Answer(string(directory))
}

// askAcknowledged is rollback.Ask.
func (c *cluster) askAcknowledged(ctx context.Context, peer, directory string) ([]byte, error) {
	return c.links.Call(ctx, peer, rpc.Acknowledged, []byte(directory))
}

// checkLogs implements node.Cluster's Check.
func (c *cluster) checkLogs(ctx context.Context, ends []node.LogEnd) error {
	c.check = rollback.Check{Node: c.config.NodeID, Directory: c.directory.Identity().Disk, Ask: c.askAcknowledged}
	return c.check.Start(ctx, c.peerIDs(), converted(ends))
}

func converted(ends []node.LogEnd) []rollback.LogEnd {
	converted := make([]rollback.LogEnd, len(ends))
	for i, end := range ends {
		converted[i] = rollback.LogEnd(end)
	}
	return converted
}

// finishCheck asks the members that were away when this node started.
func (c *cluster) finishCheck(ctx context.Context) {
	err := c.check.Finish(ctx, c.links.Changed, func() []rollback.LogEnd {
		ends, err := c.node.LogEnds()
		if err != nil {
			c.fail(err)
		}
		return converted(ends)
	})
	if err != nil {
		c.fail(err)
	}
}
