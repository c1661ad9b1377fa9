package node

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"ursula/core/node/replica"
	"ursula/core/stream"
)

// digestsAtOnce limits the proposals of restartDigests that are in progress.
const digestsAtOnce = 64

// restartDigests removes trimmed bytes from the digests of a replica's streams, where a trim under
// earlier rules left them. It reports whether there were any.
func restartDigests(ctx context.Context, p *proposer, g *replica.Group) (found bool, err error) {
	state := g.Engine.Replica().Freeze()
	defer state.Release()
	proposals, ctx := errgroup.WithContext(ctx)
	proposals.SetLimit(digestsAtOnce)
	err = state.EachTrimmedDigest(func(c *stream.Command) bool {
		found = true
		proposals.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, scrubTimeout)
			defer cancel()
			err := p.Do(ctx, g.ID, c)
			if errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) || errors.Is(err, stream.ErrForeignOffset) {
				return nil // it was deleted or has expired
			}
			return err
		})
		return ctx.Err() == nil
	})
	return found, errors.Join(err, proposals.Wait())
}

// scrubDigests implements cold.Options.ScrubDigests.
func (s *objectStore) scrubDigests(ctx context.Context, group uint32, left func(stream.Name)) error {
	g := s.groups.Get(group)
	if g == nil {
		return replica.ErrNotHere
	}
	if found, err := restartDigests(ctx, s.proposer, g); !found || err != nil {
		return err
	}
	state := g.Engine.Replica().Freeze()
	defer state.Release()
	return state.EachTrimmedDigest(func(c *stream.Command) bool {
		left(c.Name)
		return true
	})
}
