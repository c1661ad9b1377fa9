package node

import (
	"context"
	"math"

	"ursula/core/node/replica"
	"ursula/core/stream"
)

// runMerges does the work on the index whose time follows the number of stored streams, until ctx
// ends. It has its own goroutine, so that spills, snapshots and repairs go on meanwhile.
func (x *indexer) runMerges(ctx context.Context) {
	tasks := newIndexTasks(x.log)
	for {
		select {
		case <-ctx.Done():
			return
		case <-x.mergesDue:
		}
		tasks.begin()
		if x.lowOnSpace() {
			tasks.try(ctx, indexTask{name: "free space"}, func() error { return x.reclaimer.reclaim(ctx) })
		}
		for _, g := range x.groups.All() {
			if r := g.Engine.Replica(); r.IndexBytes() > x.maxSpillMerge && r.Err() == nil {
				tasks.try(ctx, indexTask{"merge", g}, func() error { return x.mergeDue(ctx, g) })
			}
		}
		tasks.end()
	}
}

// takeTurn waits until no other merge or rewrite runs. The disk has room for only one (see
// largestIndex).
func (x *indexer) takeTurn(ctx context.Context) (done func(), err error) {
	select {
	case x.merging <- struct{}{}:
		return func() { <-x.merging }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// mergeDue merges the tables of a replica that its spills have left for their size.
func (x *indexer) mergeDue(ctx context.Context, g *replica.Group) error {
	done, err := x.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer done()
	x.spilling.Lock()
	p := x.beginMerge(g, x.spillOptions(g))
	x.spilling.Unlock()
	_, err = x.finishMerge(ctx, g, p)
	return err
}

// rewrite replaces all tables of a replica by ones without removed streams and outdated entries.
func (x *indexer) rewrite(ctx context.Context, g *replica.Group) error {
	done, err := x.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer done()
	for {
		p, err := x.beginRewrite(g)
		if err != nil {
			return err
		}
		if finished, err := x.finishMerge(ctx, g, p); finished || err != nil {
			return err
		}
	}
}

// beginRewrite spills a replica. That rewrites a small index. For a large one it returns the merge
// that completes the rewrite.
func (x *indexer) beginRewrite(g *replica.Group) (*stream.Merge, error) {
	x.spilling.Lock()
	defer x.spilling.Unlock()
	r, o, needed := g.Engine.Replica(), x.spillOptions(g), false
	o.Rewrite = true
	r.Maintain(func(m *stream.Machine) {
		m.DropTombstones(o.Published)
		needed = m.HasTables()
		if m.IndexBytes() > x.maxSpillMerge {
			o.Leave = m.NewestTable()
		}
	})
	if !needed {
		return nil, nil
	}
	if err := r.Spill(o); err != nil || o.Leave == nil {
		return nil, err
	}
	return x.beginMerge(g, o), nil
}

// beginMerge returns nil if no merge is due. The caller has the turn, and holds x.spilling.
func (x *indexer) beginMerge(g *replica.Group, o stream.SpillOptions) (p *stream.Merge) {
	g.Maintain(func(m *stream.Machine) { p = m.BeginMerge(o) })
	if p != nil {
		x.beingMerged = p.Newest()
	}
	return p
}

// finishMerge writes and installs a merge, which may be nil. It returns false if that fails, or if
// the replica's state has been replaced, split or repaired meanwhile.
func (x *indexer) finishMerge(ctx context.Context, g *replica.Group, p *stream.Merge) (finished bool, err error) {
	if p == nil {
		return true, nil
	}
	err = p.Write(ctx)
	x.spilling.Lock()
	defer x.spilling.Unlock()
	x.beingMerged = nil
	g.Engine.Replica().BetweenEntries(func(m *stream.Machine) { finished = m.EndMerge(p) })
	if finished {
		x.cache.Wake() // a snapshot frees the old tables
	}
	return finished, err
}

// spillOptions returns what spills and merges of a replica have in common.
func (x *indexer) spillOptions(g *replica.Group) stream.SpillOptions {
	o := stream.SpillOptions{Published: math.MaxUint64}
	if x.store.roots != nil {
		o.Published = g.Engine.Replica().Backlog().Checkpoint()
	}
	if free, err := x.free(); err == nil {
		o.MaxMergeBytes = max(free/2, 1) // the rest is the journal's
	}
	return o
}
