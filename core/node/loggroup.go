package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"ursula/core/replication/group"
	"ursula/core/storage/journal"
	"ursula/core/storage/journal/shard"
)

// load is what is on its way to the journal of one shard.
type load struct{ bytes atomic.Int64 }

// entryOverhead is about what a command takes in the journal beside its data.
const entryOverhead = 512

// reserve asks for the journal's room for everything that is under way in the
// shard, the command that asks included: what is admitted singly must still fit
// when it comes together.
func (g *nodeGroup) reserve(int) error {
	err := g.log.Reserve(int(g.load.bytes.Load()))
	if errors.Is(err, journal.ErrNoSpace) {
		return fmt.Errorf("%w: %w", group.ErrNoSpace, err)
	}
	return err
}

// logGroup is a group as its shard's compactor sees it.
type logGroup struct{ *nodeGroup }

var _ shard.Group = logGroup{}

// ID implements shard.Group.
func (g logGroup) ID() uint32 { return g.id }

// Compact implements shard.Group.
func (g logGroup) Compact(ctx context.Context) error {
	err := g.engine.Compact(ctx)
	if !g.isOpen() {
		return nil
	}
	return err
}

// LiveBefore implements shard.Group. It leaves out the segment that the group's
// own shard writes now, which an idle shard keeps while others go far ahead:
// neither a snapshot nor a move gets the last records out of there.
func (g logGroup) LiveBefore(segment uint64) int64 {
	return g.log.LiveBefore(min(segment, g.log.Head()))
}

// MoveForward implements shard.Group.
func (g logGroup) MoveForward(segment uint64) (int64, error) { return g.log.MoveForward(segment) }

// Shrink implements shard.Group. A member of a cluster keeps the entries that a leader may
// send again: without them Raft goes back one entry with each attempt, and rests in between.
func (g logGroup) Shrink(ctx context.Context) error {
	if g.node.options.Cluster != nil {
		return g.engine.Compact(ctx)
	}
	return g.local.Shrink(ctx)
}

// releasedLog is what the journal keeps of a group after this node has dropped its replica. It is small, and keeps an old
// segment until it is moved forward.
type releasedLog struct{ logGroup }

// Compact implements shard.Group.
func (releasedLog) Compact(context.Context) error { return nil }

// Shrink implements shard.Group.
func (releasedLog) Shrink(context.Context) error { return nil }

// attendLog has the background work look after the log of a released replica.
func (n *Node) attendLog(id uint32) {
	g := n.newGroup(id)
	g.log = n.logs.Log(id)
	n.compactors[n.shardOf(id)].Add(releasedLog{logGroup{g}})
}

// attendReleased is attendLog for all groups with a log and without a replica here.
func (n *Node) attendReleased() {
	if n.logs == nil {
		return
	}
	for _, id := range n.logs.Groups() {
		if n.replica(id) == nil {
			n.attendLog(id)
		}
	}
}

// largestSnapshot is the size of the largest snapshot: so much the disk must have free for
// each to be replaced by a newer one.
func (n *Node) largestSnapshot() (size int64) {
	for _, g := range n.replicas() {
		size = max(size, g.snapshots.Size())
	}
	return size
}
