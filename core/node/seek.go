package node

import (
	"context"
	"errors"

	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

var _ store.Seeker = (*Node)(nil)

// Seek implements store.Seeker.
func (n *Node) Seek(ctx context.Context, info *stream.Info, at stream.Seek) (uint64, error) {
	found, err := n.seek(ctx, info.Name, info.ID, at)
	return at.Answer(found), unavailable(err)
}

func (n *Node) seek(ctx context.Context, name stream.Name, id uint64, at stream.Seek) (stream.Mark, error) {
	return find(ctx, n, n.groupOf(name), func(g *nodeGroup) (stream.Mark, error) {
		if g.remote == nil {
			return g.seek(ctx, name, id, at)
		}
		by := forward.SeekRecord
		if at.ByPosition {
			by = forward.SeekPosition
		}
		plan, err := g.remote.Plan(ctx, &forward.Query{Name: name, ID: id, Max: at.Number, Seek: by})
		if at.ByPosition {
			return stream.Mark{Position: at.Number, Records: plan.From}, err
		}
		return stream.Mark{Position: plan.From, Records: at.Number}, err
	})
}

// seek asks this node's replica. What is sought never changes, so the replica need not be current, but it must have it.
func (g *nodeGroup) seek(ctx context.Context, name stream.Name, id uint64, at stream.Seek) (stream.Mark, error) {
	f, err := g.found(name, id, at)
	if errors.Is(err, stream.ErrBeyondTail) || errors.Is(err, stream.ErrNotFound) {
		if err = g.confirm(ctx); err == nil {
			f, err = g.found(name, id, at)
		}
	}
	switch {
	case err != nil:
		return stream.Mark{}, err
	case f.Source != nil:
		return g.node.seek(ctx, f.Source.Source, f.Source.SourceID, at)
	}
	pages := g.node.pages(planner{node: g.node})
	if at.ByPosition {
		return pages.Seek(ctx, name, id, f, at)
	}
	mark, near := g.seekHints.near(id, f, at.Number)
	switch {
	case !near:
		mark, err = pages.Seek(ctx, name, id, f, at)
	case mark.Records < at.Number:
		mark, err = pages.SearchFrom(ctx, page.Range{Name: name, ID: id, From: mark.Position, To: f.To.Position}, mark, at)
	}
	if err == nil {
		g.seekHints.note(id, mark)
	}
	return mark, err
}

func (g *nodeGroup) found(name stream.Name, id uint64, at stream.Seek) (f stream.Found, err error) {
	g.engine.Replica().View(func(m *stream.Machine) { f, err = m.Seek(name, id, at) })
	return f, err
}
