package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/trace"
	"ursula/core/replication/forward"
	"ursula/core/replication/memgroup"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// openAtOnce bounds the groups that are opened at the same time. What they write
// at first shares the journal's syncs.
const openAtOnce = 64

func (n *Node) openGroups(ctx context.Context) error {
	groups, err := n.place()
	if err != nil {
		return err
	}
	options, err := prepare(groups)
	if err != nil {
		return err
	}
	if err := n.checkLogs(ctx, groups, options); err != nil {
		return err
	}
	var all errgroup.Group
	all.SetLimit(openAtOnce)
	var open atomic.Int32
	for i, g := range groups {
		all.Go(func() error {
			options[i].Bootstrap = n.founders(g.id)
			err := g.open(options[i])
			n.options.Starting(fmt.Sprintf("opening the groups: %d of %d are open", open.Add(1), len(groups)))
			return err
		})
	}
	err = all.Wait()
	groups = slices.DeleteFunc(groups, func(g *nodeGroup) bool { return g.engine == nil })
	for _, g := range groups {
		g.attend()
	}
	n.groups.change(stream.MaxGroups, func(byNumber []*nodeGroup) {
		for _, g := range groups {
			byNumber[g.id] = g
		}
	})
	for _, g := range groups {
		n.flusher.Add(coldGroup{g})
	}
	n.attendReleased()
	return err
}

// enter makes a replica one of the node's. What the flusher proposes finds it only then.
func (n *Node) enter(g *nodeGroup) {
	n.groups.set(g.id, g)
	n.flusher.Add(coldGroup{g})
}

// attend has the background work look after a replica that is open.
func (g *nodeGroup) attend() {
	n := g.node
	n.splits.Mark(g.id) // one may be planned
	if n.options.between != nil {
		g.engine = n.options.between(g.engine)
	}
	if !n.options.Engine.Durable() {
		g.engine.Replica().Maintain(func(m *stream.Machine) { m.SkipIncarnations(n.now()) })
	}
	if g.log != nil {
		n.compactors[n.shardOf(g.id)].Add(logGroup{g})
	}
}

// place makes the ways to all groups, and returns those of which this node has a replica.
func (n *Node) place() (here []*nodeGroup, err error) {
	if n.options.Cluster != nil {
		n.plans = forward.NewPlans(n.options.Cluster.Calls)
	}
	groups, err := n.initial()
	for _, id := range groups {
		here = append(here, n.newGroup(id))
	}
	return here, err
}

// shardOf returns the shard of a group. It may be another one after a restart.
func (n *Node) shardOf(group uint32) int { return int(group) % n.options.Shards }

func (n *Node) newGroup(id uint32) *nodeGroup {
	return &nodeGroup{id: id, node: n, load: &n.loads[n.shardOf(id)]}
}

// closeGroups closes all groups together: each waits for heartbeats under way.
func (n *Node) closeGroups() error {
	replicas := n.replicas()
	errs := make([]error, len(replicas))
	var all sync.WaitGroup
	for i, g := range replicas {
		all.Go(func() { errs[i] = g.engine.Close() })
	}
	all.Wait()
	return errors.Join(errs...)
}

// prepare opens what groups keep on disk, and returns the options that come of it.
func prepare(groups []*nodeGroup) ([]raftgroup.Options, error) {
	options := make([]raftgroup.Options, len(groups))
	if len(groups) == 0 || groups[0].node.options.Engine != RaftWAL {
		return options, nil
	}
	var all errgroup.Group
	all.SetLimit(openAtOnce)
	for i, g := range groups {
		all.Go(func() error { return g.openLog(&options[i]) })
	}
	return options, all.Wait()
}

func (g *nodeGroup) open(options raftgroup.Options) error {
	o := &g.node.options
	if o.Engine == Memory {
		engine := memgroup.New(g.id, g)
		engine.Trace(o.Tracer, trace.Attribute{Key: "ursula.group", Number: int64(g.id)})
		g.engine = engine
		return nil
	}
	options.Group, options.NodeID = g.id, g.node.id.NodeID
	// An entry is one record of the journal and must fit into a segment.
	options.BatchBytes, options.TrailingLogs = int(o.SegmentBytes/4), 1
	options.Clock, options.Observer, options.Logger, options.OnFatal = g.node.now, g, o.Logger, o.OnFatal
	options.Tracer, options.Succeeded = o.Tracer, func() { g.node.newLeaders.Mark(g.id) }
	options.Committed = g.committed
	options.Split = func(*stream.Half) { g.node.splits.Mark(g.id) }
	if int(g.id) < g.node.id.Groups {
		options.Share = slot.First(uint32(g.node.id.Groups), g.id)
	}
	g.joinCluster(&options)
	local, err := raftgroup.Open(options)
	if err != nil {
		return err
	}
	g.engine, g.local = local, local
	if c := g.node.options.Cluster; c != nil {
		engine := forward.New(g.id, g.node.id.NodeID, local, c.Calls, g.node.readIndex, g.node.now)
		engine.Trace(o.Tracer)
		engine.Leave(func() bool { return g.node.at(g.id) != g })
		g.engine = engine
	}
	return nil
}

// openLog gives the engine its log and snapshots on disk.
func (g *nodeGroup) openLog(options *raftgroup.Options) (err error) {
	if g.snapshots, err = raftsnap.Open(g.node.options.FS, g.node.folder(g.id)); err != nil {
		return fmt.Errorf("group %d: %w", g.id, err)
	}
	g.log = g.node.logs.Log(g.id)
	options.Logs, options.Stable, options.Reserve, options.Pace = g.log, g.log, g.reserve, g.log.AwaitSync
	options.Snapshots, options.FirstCommand = raftgroup.NewSnapshots(g.snapshots), g.recordSpan
	return nil
}
