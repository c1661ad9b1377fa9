package node

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const (
	// retainEvery is the time between two looks at the streams of buckets that keep only a part of each. A look at a million
	// streams takes less than a second of a processor.
	retainEvery = 30 * time.Second
	cutAtOnce   = 16 // streams
)

// retainBuckets cuts the streams of such buckets, in the groups that this node leads.
func (n *Node) retainBuckets(ctx context.Context) {
	n.settings.attend(ctx, retainEvery, namespace.Settings.Keeps, func(ctx context.Context, kept map[string]namespace.Settings) {
		for _, g := range n.replicas() {
			for bucket, settings := range kept {
				if err := g.cutBucket(ctx, bucket, settings); err != nil && ctx.Err() == nil {
					n.options.Logger.Warn("cannot yet delete what a bucket does not keep", "bucket", bucket, "group", g.id, "error", err)
				}
			}
		}
	})
}

// cutBucket cuts the streams of a bucket with these settings, unless another node leads the group.
func (g *nodeGroup) cutBucket(ctx context.Context, bucket string, s namespace.Settings) error {
	prefix := bucket + "/"
	for first := stream.Name(prefix); g.engine.Leads(); {
		found := g.streams(prefix, first, eachAtOnce).Streams
		if err := g.cutDue(ctx, bucket, found, s); err != nil || len(found) < eachAtOnce {
			return err
		}
		first = found[len(found)-1].Name + "\x00"
	}
	return nil
}

// cutDue cuts those streams that are to be cut. This node may not have heard yet that the settings have changed, or that the bucket was
// made anew. So it asks before it deletes anything, and after it has looked at the streams: what clients have written since is kept.
func (g *nodeGroup) cutDue(ctx context.Context, bucket string, streams []stream.Info, s namespace.Settings) error {
	now := g.now()
	for i := range streams {
		if _, cut := s.Cut(&streams[i], now); !cut && !s.Date(&streams[i], now) {
			continue
		}
		b, err := g.node.Buckets().Get(ctx, bucket)
		if errors.Is(err, stream.ErrNoBucket) {
			return nil
		}
		if err != nil {
			return err
		}
		return g.cutStreams(ctx, streams[i:], b.Settings)
	}
	return nil
}

// trim trims a stream for its bucket's settings. Readers of the object store are told about the first trim and about
// those of closed streams (store.ReadRequest.StartMayMove). Announcing each trim of a busy stream would send all of its
// readers to the nodes.
func (g *nodeGroup) trim(ctx context.Context, info *stream.Info, before uint64) error {
	if err := g.node.Trim(ctx, info, before); err != nil || info.First > 0 && !info.Closed {
		return err
	}
	var first uint64
	g.engine.Replica().View(func(m *stream.Machine) { first = m.First(info.Name).Position })
	if first > info.First {
		g.ended.Changed(info.Name, info.ID, g.node.slots.Load().Groups())
	}
	return nil
}

func (g *nodeGroup) cutStreams(ctx context.Context, streams []stream.Info, s namespace.Settings) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(cutAtOnce)
	now := g.now()
	for i := range streams {
		before, cut := s.Cut(&streams[i], now)
		date := s.Date(&streams[i], now)
		if !cut && !date {
			continue
		}
		all.Go(func() (err error) {
			if date {
				err = g.carryOut(ctx, &stream.Command{Op: stream.OpDate, Name: streams[i].Name, ID: streams[i].ID})
			}
			if cut && err == nil {
				err = g.trim(ctx, &streams[i], before)
			}
			if errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone) || errors.Is(err, stream.ErrForeignOffset) {
				return nil // it was deleted meanwhile
			}
			return err
		})
	}
	return all.Wait()
}
