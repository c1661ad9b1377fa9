package leader

import (
	"context"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/repair"
	"ursula/core/cold/search"
	"ursula/core/stream"
)

// pageSize is the number of objects on a page. A page of ranges ends with the stream that reaches
// it.
const pageSize = 1000

// Objects implements repair.Cluster.
func (n *Node) Objects(ctx context.Context, q repair.Query) (repair.ObjectPage, error) {
	g, s, err := n.surveyFor(ctx, q)
	if err != nil {
		return repair.ObjectPage{}, err
	}
	page := repair.ObjectPage{Objects: []repair.Object{}, RootLost: s.needs.RootLost, Needed: s.needed}
	if q.After == "" {
		page.Archived = s.archived[:min(len(s.archived), pageSize)]
		page.Unchecked = s.unchecked[:min(len(s.unchecked), pageSize)]
	}
	first, _ := slices.BinarySearch(s.keys, q.After)
	keys := s.keys[first:]
	if len(keys) > pageSize {
		keys, page.Next = keys[:pageSize], keys[pageSize]
	}
	state := g.Freeze()
	defer state.Release()
	for _, key := range keys {
		o := s.lacking[key]
		if id, ok := coldobject.ParseKey(key); ok {
			// The object may have been deleted legitimately during the survey.
			o.Bytes = state.LiveIn(id.In(g.ID())).Bytes
		}
		if o.Bytes > 0 || o.Root || len(o.Backups) > 0 {
			page.Objects = append(page.Objects, o)
		}
	}
	page.Origin, err = n.origin(ctx, g)
	return page, err
}

// origin must be called after the state that it describes is frozen.
func (n *Node) origin(ctx context.Context, g cold.Group) (*search.Origin, error) {
	id, err := n.options.Identity(ctx)
	if err != nil || n.options.Origin == nil {
		return search.NewOrigin(id, g.ID(), g.Lineage(), nil), err
	}
	return n.options.Origin(ctx, id, g.ID())
}

// Ranges implements repair.Cluster. A lost object has no index to tell its streams, so the pages
// together scan the group once.
func (n *Node) Ranges(ctx context.Context, q repair.Query) (repair.RangePage, error) {
	g, s, err := n.surveyFor(ctx, q)
	if err != nil {
		return repair.RangePage{}, err
	}
	state := g.Freeze()
	defer state.Release()
	page, lost := repair.RangePage{Ranges: []repair.Range{}}, make(map[uint64]bool)
	for _, key := range s.keys {
		if id, ok := coldobject.ParseKey(key); ok && state.LiveIn(id.In(g.ID())).Ranges > 0 {
			lost[id.In(g.ID())] = true
		}
	}
	if page.Origin, err = n.origin(ctx, g); err != nil || len(lost) == 0 {
		return page, err
	}
	state.EachStoredIn(lost, stream.Name(q.After), func() bool { return ctx.Err() == nil }, func(st *stream.Stored) bool {
		if len(page.Ranges) >= pageSize {
			page.Next = string(st.Info.Name)
			return false
		}
		for _, r := range st.Ranges {
			if lost[r.Object] {
				next := rangeOf(g.ID(), st, r)
				next.Unreachable = s.lacking[next.Key].Unreachable
				page.Ranges = append(page.Ranges, next)
			}
		}
		return true
	})
	if err := ctx.Err(); err != nil {
		return repair.RangePage{}, err
	}
	return page, state.Err()
}

func rangeOf(group uint32, st *stream.Stored, r stream.StoredRange) repair.Range {
	info, from, to, object := &st.Info, r.From.Position, r.To.Position, coldobject.Of(group, r.Object)
	return repair.Range{
		Want: search.NewStream(nil, group, info).Want(from, to, object, r.Offset), Key: object.Key(),
		FromOffset: info.Written(from).String(), ToOffset: info.Written(to).String(),
	}
}
