package buckets

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/node/replica"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const (
	// RetainEvery is the time between two passes over the streams of buckets with a retention setting, for each
	// million streams on the node, or part of one. A pass over so many takes about a second of CPU time.
	RetainEvery = 30 * time.Second
	trimAtOnce  = 16 // streams
)

// Retention trims streams as the settings of their buckets demand, in the groups that this node leads.
type Retention struct {
	Groups   *replica.Set
	Proposer Proposer
	Policy   *Policy
	Folder   *Folder
	// Trim trims a stream at the first message boundary that is not before a position.
	Trim func(ctx context.Context, info *stream.Info, before uint64) error
	// Outdated is told of a stream whose start readers of the object store must no longer take from there.
	Outdated func(group uint32, name stream.Name, id uint64)
	Logger   *slog.Logger
}

// Run trims until ctx ends.
func (r Retention) Run(ctx context.Context) {
	var skipped int64
	r.Policy.repeat(ctx, RetainEvery, namespace.Settings.Keeps, func(kept map[string]namespace.Settings) {
		var streams int64
		for _, g := range r.Groups.All() {
			n, _ := g.Engine.Replica().Streams()
			streams += n
		}
		if skipped++; skipped*1_000_000 < streams {
			return
		}
		skipped = 0
		for _, g := range r.Groups.All() {
			for bucket, s := range kept {
				if err := r.TrimBucket(ctx, g, bucket, s); err != nil && ctx.Err() == nil {
					r.Logger.Warn("cannot yet delete what a bucket does not keep", "bucket", bucket, "group", g.ID, "error", err)
				}
			}
		}
	})
}

// TrimBucket makes one pass over a bucket's streams in a group, if this node leads it.
func (r Retention) TrimBucket(ctx context.Context, g *replica.Group, bucket string, s namespace.Settings) error {
	prefix := bucket + "/"
	for first := stream.Name(prefix); g.Engine.Leads(); {
		listed, err := g.Streams(prefix, first, replica.MaxListed)
		if err != nil {
			return err
		}
		found := listed.Streams
		if err := r.trimDue(ctx, g, bucket, found, s); err != nil || len(found) < replica.MaxListed {
			return err
		}
		first = found[len(found)-1].Name + "\x00"
	}
	return nil
}

// trimDue trims the streams that are due. This node may not know yet that the settings have changed, or that the bucket was
// recreated. So it reads the bucket's entry after it has listed the streams, and before it deletes anything: what clients
// have written since is kept.
func (r Retention) trimDue(ctx context.Context, g *replica.Group, bucket string, streams []stream.Info, s namespace.Settings) error {
	now := g.Now()
	for i := range streams {
		if _, cut := s.Cut(&streams[i], now); !cut && !s.Date(&streams[i], now) {
			continue
		}
		b, err := r.Policy.o.Service().Get(ctx, bucket)
		if errors.Is(err, stream.ErrNoBucket) {
			return nil
		}
		if err != nil {
			return err
		}
		return r.trimStreams(ctx, g, streams[i:], b.Settings)
	}
	return nil
}

func (r Retention) trimStreams(ctx context.Context, g *replica.Group, streams []stream.Info, s namespace.Settings) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(trimAtOnce)
	now := g.Now()
	for i := range streams {
		before, cut := s.Cut(&streams[i], now)
		date := s.Date(&streams[i], now)
		if !cut && !date {
			continue
		}
		all.Go(func() (err error) {
			if date {
				err = r.Proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpDate, Name: streams[i].Name, ID: streams[i].ID})
			}
			if cut && err == nil {
				before, err = r.Folder.BeforeTrim(ctx, g, &streams[i], bool(s.CompactState), before)
			}
			if cut && err == nil && before > streams[i].First {
				err = r.trim(ctx, g, &streams[i], before)
			}
			if changedMeanwhile(err) {
				return nil
			}
			return err
		})
	}
	return all.Wait()
}

// changedMeanwhile reports whether background work has failed because its stream was deleted, trimmed or folded.
func changedMeanwhile(err error) bool {
	return errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) || errors.Is(err, stream.ErrForeignOffset) ||
		errors.Is(err, stream.ErrTrimmed) || errors.Is(err, stream.ErrStaleFold)
}

// trim trims a stream for its bucket's settings. Readers of the object store are told about the first trim and about
// those of closed streams (store.ReadRequest.StartMayMove). Announcing each trim of a busy stream would send all of its
// readers to the nodes.
func (r Retention) trim(ctx context.Context, g *replica.Group, info *stream.Info, before uint64) error {
	if err := r.Trim(ctx, info, before); err != nil || info.First > 0 && !info.Closed {
		return err
	}
	var first uint64
	g.View(func(m *stream.Machine) { first = m.First(info.Name).Position })
	if first > info.First {
		r.Outdated(g.ID, info.Name, info.ID)
	}
	return nil
}
