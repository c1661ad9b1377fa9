package node

import (
	"context"
	"fmt"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// errNotHere sends a node that asks to another one.
var errNotHere = fmt.Errorf("%w here: the node does not serve the group", group.ErrNoLeader)

// PlanHere implements forward.Node.
func (n *Node) PlanHere(ctx context.Context, group uint32, q *forward.Query) (plan stream.Plan, err error) {
	g := n.replica(group)
	switch {
	case g == nil || !g.serves():
		err = errNotHere
	case q.ID != 0:
		plan, err = g.planRange(ctx, q)
	case q.Max == 0:
		plan.Info, err = g.head(ctx, q.Name)
	default:
		plan, err = g.planFirst(ctx, q)
	}
	return plan, unavailable(err)
}

// planRange plans for a node that reads on.
func (g *nodeGroup) planRange(ctx context.Context, q *forward.Query) (plan stream.Plan, err error) {
	if q.Renew {
		g.leases.renew(g, q.ID)
		g.renewReader(ctx, q.Name, q.ID)
	}
	if q.Cold {
		return g.planCold(q)
	}
	if q.Seek != forward.SeekNothing {
		at := stream.Seek{Number: q.Max, ByPosition: q.Seek == forward.SeekPosition}
		found, err := g.seek(ctx, q.Name, q.ID, at)
		return stream.Plan{From: at.Answer(found)}, err
	}
	p := planner{node: g.node}
	r := page.Range{Name: q.Name, ID: q.ID, From: q.From.Position, To: q.From.Position + q.Max, Records: q.Records}
	if q.RecordEnd {
		pages := g.node.pages(p)
		plan.From, err = pages.RecordEnd(ctx, r)
		return plan, err
	}
	found, err := p.here(ctx, g, &r)
	if err == nil {
		found.Objects.Release() // the node that asked reads them
	}
	return stream.Plan{From: r.From, To: r.To, Spans: found.Spans, Ends: found.Ends}, err
}

// planFirst plans the first piece of an answer. When there is more to read, the stream is held.
func (g *nodeGroup) planFirst(ctx context.Context, q *forward.Query) (stream.Plan, error) {
	if err := g.confirm(ctx); err != nil {
		return stream.Plan{}, err
	}
	plan, err := g.begin(ctx, q.Name, store.ReadRequest{From: q.From, Now: q.Now, Max: q.Max}, false)
	if err == nil && !page.InMemory(&plan) {
		g.leases.renew(g, plan.Info.ID)
		err = g.checkHeld(&plan)
	}
	return plan, err
}

// ListHere implements forward.Node.
func (n *Node) ListHere(ctx context.Context, l *forward.List) (listed forward.Listed, err error) {
	g := n.replica(l.Group)
	if g == nil || !g.serves() {
		return listed, errNotHere
	}
	if err := g.confirm(ctx); err != nil {
		return listed, unavailable(err)
	}
	switch {
	case l.Metadata:
		listed.Metadata, err = g.metadata(l.Home, l.Prefix)
		return listed, err
	case l.Bucket != "", l.Leftovers != "", l.ForksOf != "":
		return g.aboutBucket(l), nil
	}
	return g.streams(l.Prefix, l.First, l.Limit), nil
}

// metadata copies the metadata entries whose keys begin with prefix. The error wraps stream.ErrMoved if those of home are
// in another group.
func (g *nodeGroup) metadata(home, prefix string) (found []forward.Entry, err error) {
	g.engine.Replica().View(func(m *stream.Machine) {
		err = m.CheckHome(home)
		m.EachMetadata(prefix, func(key string, value []byte, version uint64) bool {
			found = append(found, forward.Entry{Key: key, Value: value, Version: version})
			return true
		})
	})
	return found, err
}

// streams returns some streams whose names begin with prefix, in order, from first on. It returns fewer than limit only at
// the end. A limit outside of 1 to eachAtOnce means eachAtOnce.
func (g *nodeGroup) streams(prefix string, first stream.Name, limit int) (listed forward.Listed) {
	if limit < 1 || limit > eachAtOnce {
		limit = eachAtOnce
	}
	for more := true; more && len(listed.Streams) < limit; more = first != "" {
		g.engine.Replica().View(func(m *stream.Machine) {
			listed.Given = given(m)
			var found []stream.Info
			found, first = m.List(prefix, first, g.now(), limit)
			listed.Streams = append(listed.Streams, found...)
		})
	}
	listed.Streams = listed.Streams[:min(len(listed.Streams), limit)]
	return listed
}

// given names the groups that a group has given slots to.
func given(m *stream.Machine) (groups []uint32) {
	for _, to := range m.Given() {
		groups = append(groups, to.Group)
	}
	return groups
}

// listMetadata lists metadata entries, linearizably, from the replica here or on another node.
func (n *Node) listMetadata(ctx context.Context, id uint32, home, prefix string) ([]forward.Entry, error) {
	return find(ctx, n, id, func(g *nodeGroup) ([]forward.Entry, error) { return g.listMetadata(ctx, home, prefix) })
}

func (g *nodeGroup) listMetadata(ctx context.Context, home, prefix string) ([]forward.Entry, error) {
	if g.remote != nil {
		listed, err := g.remote.List(ctx, forward.List{Prefix: prefix, Home: home, Metadata: true})
		return listed.Metadata, unavailable(err)
	}
	if err := g.confirm(ctx); err != nil {
		return nil, unavailable(err)
	}
	return g.metadata(home, prefix)
}

// remoteMetadata returns one metadata entry of a group that this node has no replica of.
func (g *nodeGroup) remoteMetadata(ctx context.Context, home, key string) (value []byte, version uint64, err error) {
	found, err := g.listMetadata(ctx, home, key)
	for _, r := range found {
		if r.Key == key {
			return r.Value, r.Version, nil
		}
	}
	return nil, 0, err
}

// listStreams lists some streams from first on, from the replica here or on another node.
func (n *Node) listStreams(ctx context.Context, id uint32, prefix string, first stream.Name) (forward.Listed, error) {
	return through(n, id, func(g *nodeGroup) (forward.Listed, error) {
		return g.listStreams(ctx, forward.List{Prefix: prefix, First: first})
	})
}

func (g *nodeGroup) listStreams(ctx context.Context, l forward.List) (forward.Listed, error) {
	if g.remote != nil {
		listed, err := g.remote.List(ctx, l)
		return listed, unavailable(err)
	}
	if err := g.confirm(ctx); err != nil {
		return forward.Listed{}, unavailable(err)
	}
	return g.streams(l.Prefix, l.First, l.Limit), nil
}
