package cluster

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/control/membership/detector"
	"ursula/control/membership/rollback"
	"ursula/core/base/rpc"
	"ursula/core/node"
	"ursula/core/node/datadir"
	"ursula/core/replication/election"
	"ursula/core/replication/forward"
	"ursula/core/replication/raftgroup"
	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
)

// failover starts elections when another member fails, and stops this one if its disk was rolled
// back, so that it does not vote without entries that it has acknowledged.
type failover struct {
	directory *datadir.Directory
	log       *slog.Logger
	links     *transport.Transport
	memory    *rollback.Memory // what other members have acknowledged
	check     rollback.Check   // rollback check of this directory
	elections *election.Elections
	node      *node.Node // nil until run
	// crashed is called for a member that has exited without transferring its leaderships.
	crashed func(id string)
}

func openFailover(d *datadir.Directory, members func() membership.List, log *slog.Logger) (*failover, error) {
	memory, err := rollback.Open(d, members, log)
	return &failover{directory: d, log: log, memory: memory}, err
}

// connect records what members acknowledge, and answers their questions about it.
func (f *failover) connect(links *transport.Transport, raft *rafttransport.Transport) {
	f.links = links
	f.memory.SetSource(func(note func(string, uint32, rollback.LogEnd)) {
		for _, a := range raft.Acknowledged() {
			note(a.Disk, a.Group, rollback.LogEnd{Term: a.Term, Index: a.Index})
		}
	})
	links.Handle(rpc.Acknowledged, func(_ context.Context, _ string, disk []byte) ([]byte, error) { return f.memory.Answer(string(disk)) })
}

// ask implements rollback.Ask.
func (f *failover) ask(ctx context.Context, peer, disk string) ([]byte, error) {
	return f.links.Call(ctx, peer, rpc.Acknowledged, []byte(disk))
}

// checkLogs implements node.Cluster.Check.
func (f *failover) checkLogs(ctx context.Context, ends []node.LogEnd) error {
	id := f.directory.Identity()
	f.check = rollback.Check{Node: id.NodeID, Directory: id.Disk, Ask: f.ask}
	return f.check.Start(ctx, f.links.PeerIDs(), logEnds(ends))
}

func logEnds(ends []node.LogEnd) []rollback.LogEnd {
	converted := make([]rollback.LogEnd, len(ends))
	for i, end := range ends {
		converted[i] = rollback.LogEnd(end)
	}
	return converted
}

// prepareElections is called once the directory has a cluster, whose initial size sets the timers.
func (f *failover) prepareElections() *election.Elections {
	id := f.directory.Identity()
	timers := raftgroup.TimersFor(id.Groups)
	f.elections = election.New(election.Options{
		Self:    id.NodeID,
		Timeout: timers.Heartbeat,
		Contact: timers.Contact(),
		Replicas: func() (replicas []election.Replica) {
			for _, e := range f.node.Host().Replicas() {
				replicas = append(replicas, e)
			}
			return replicas
		},
		Hears: func(ctx context.Context, peer string, within time.Duration, groups []uint32) ([]bool, error) {
			return forward.Hears(ctx, f.links, peer, within, groups)
		},
	})
	return f.elections
}

// run watches the other members until ctx is canceled.
func (f *failover) run(ctx context.Context, n *node.Node, reconnected func(), fail func(error)) {
	f.node = n
	d := &detector.Detector{
		Links: raftLinks{f.links}, Reconnected: reconnected, Exited: f.exited, Log: f.log,
		Unreachable: func(ctx context.Context, id string) { f.elections.Suspect(ctx, id, detector.Timeout) },
	}
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { d.Run(ctx) })
	running.Go(func() { f.elections.Run(ctx) })
	running.Go(func() { f.memory.Run(ctx, f.directory.Identity().NodeID, f.ask) })

	// Ask the members that were unreachable when this node started.
	err := f.check.Finish(ctx, f.links.Changed, func() []rollback.LogEnd {
		ends, err := n.Host().LogEnds()
		if err != nil {
			fail(err)
		}
		return logEnds(ends)
	})
	if err != nil {
		fail(err)
	}
}

// exited starts elections for the groups of a member whose process has exited.
func (f *failover) exited(ctx context.Context, id string) {
	if slices.ContainsFunc(f.node.Host().Replicas(), func(e *raftgroup.Engine) bool {
		leader, _ := e.Leader()
		return leader == id
	}) {
		f.crashed(id)
	}
	f.elections.Ended(ctx, id)
}

// raftLinks shows the detector the connections that carry Raft's messages.
type raftLinks struct{ *transport.Transport }

// Peers implements detector.Links.
func (r raftLinks) Peers() (peers []detector.Peer) {
	for _, status := range r.Transport.Peers() {
		for _, l := range status.Links {
			if l.Class == transport.ClassLog {
				peers = append(peers, detector.Peer{ID: status.ID, Address: status.Address, Connected: l.Connected, Err: l.LastError})
			}
		}
	}
	return peers
}

// Probe implements detector.Links.
func (r raftLinks) Probe(ctx context.Context, address string) error {
	_, err := r.Transport.Probe(ctx, address)
	return err
}
