package buckets

import (
	"context"
	"slices"

	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// maxForksOfPage limits the names of forks in one result of Charges.
const maxForksOfPage = 1000

// Charges implements Service.
func (l Local) Charges(
	ctx context.Context, which stream.Selection, prefix string, after stream.Name, limit int,
) (found []stream.Info, more bool, err error) {
	listing := NewListing(l.Groups, prefix, after, limit)
	listing.charged = which
	if found, more, err = listing.Run(ctx); err != nil {
		return nil, false, err
	}
	sources, names := make(map[stream.Name]forward.Source), 0
	for i := range found {
		s := &found[i]
		if !s.Charge.Pinned {
			continue
		}
		wanted := min(s.Charge.ForkCount, stream.MaxNamedForks)
		if names += wanted; names > maxForksOfPage {
			found, more = found[:i], true
			break
		}
		sources[s.Name] = forward.Source{ID: s.ID, Limit: wanted}
	}
	forks, err := l.forksOf(ctx, stream.Name(prefix).Bucket(), sources)
	if err != nil {
		return nil, false, err
	}
	for i := range found {
		found[i].Charge.Forks = forks[found[i].Name]
	}
	return found, more, nil
}

// forksOf returns the first forks of each source, by name. It searches only the sources' bucket,
// because a fork in another one releases its source once it has a copy.
func (l Local) forksOf(ctx context.Context, bucket string, sources map[stream.Name]forward.Source) (map[stream.Name][]stream.Name, error) {
	forks := make(map[stream.Name][]stream.Name)
	if len(sources) == 0 {
		return forks, nil
	}
	err := askAll(ctx, l.Groups, forward.List{Prefix: bucket + "/", Sources: sources}, func(listed forward.Listed) error {
		for source, names := range listed.Forks {
			all := append(forks[source], names...)
			slices.Sort(all)
			all = slices.Compact(all) // during a split, two groups may answer with the same fork
			forks[source] = all[:min(len(all), sources[source].Limit)]
		}
		return nil
	})
	return forks, err
}
