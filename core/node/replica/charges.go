package replica

import (
	"context"

	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// maxSearchedForks limits the forks that a group examines for one query with List.Sources. A source
// does not know the names of its forks, so they have to be searched for.
const maxSearchedForks = 10_000

// charged answers a query with List.Charged.
func (g *Group) charged(ctx context.Context, q forward.List) (forward.Listed, error) {
	listed, err := g.collect(ctx, q.First, q.Limit, func(m *stream.Machine, first stream.Name, step int) ([]stream.Info, stream.Name) {
		return m.ListCharged(q.Charged, q.Prefix, first, g.Now(), step)
	})
	listed.Charged = true
	return listed, err
}

// forks answers a query with List.Sources.
func (g *Group) forks(ctx context.Context, q forward.List) (forward.Listed, error) {
	searched, found := 0, make(map[stream.Name][]stream.Name)
	listed, err := g.collect(ctx, stream.Name(q.Prefix), 0, func(m *stream.Machine, first stream.Name, step int) ([]stream.Info, stream.Name) {
		forks, next := m.ListForks(q.Prefix, first, step)
		for i := range forks {
			f := forks[i].Fork
			if source := q.Sources[f.Source]; source.ID == f.SourceID && len(found[f.Source]) < source.Limit {
				found[f.Source] = append(found[f.Source], forks[i].Name)
			}
		}
		if searched += len(forks); searched >= maxSearchedForks {
			next = ""
		}
		return nil, next
	})
	if err != nil {
		return listed, err // an abandoned read may still write to found
	}
	listed.Charged, listed.Forks = true, found
	return listed, nil
}
