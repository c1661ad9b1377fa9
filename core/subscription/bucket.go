package subscription

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"ursula/core/stream"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// buckets checks that a subscription's bucket still exists, and has the bucket's keys.
//
// A subscription outside the built-in bucket records when its bucket was created. That time
// distinguishes the bucket from earlier and later ones of the same name, so the one commit that
// deletes a bucket also ends its subscriptions and invalidates its keys. Such a subscription is an
// orphan: no request finds it, and any read erases it.
type buckets struct {
	metadata Metadata
	keys     *keys.Ring
	options  *Options
}

// bucketCreated returns the creation time of a bucket, or 0 for the built-in one. Errors wrap
// stream.ErrNoBucket.
func (b *buckets) bucketCreated(ctx context.Context, bucket string) (int64, error) {
	if bucket == stream.DefaultBucket {
		return 0, nil
	}
	return b.metadata.BucketCreated(ctx, bucket)
}

// isOrphan reports whether a subscription's bucket has been deleted.
func (b *buckets) isOrphan(ctx context.Context, head wake.Subscription) (bool, error) {
	created, err := b.bucketCreated(ctx, head.Bucket())
	if errors.Is(err, stream.ErrNoBucket) {
		return true, nil
	}
	return err == nil && created != head.BucketCreated, err
}

// probe returns an allowance's probe for a subscription's bucket, or nil for the built-in one.
func (b *buckets) probe(id string) func(context.Context) error {
	bucket, _ := stream.CutSubscriptionID(id)
	if bucket == stream.DefaultBucket {
		return nil
	}
	return func(ctx context.Context) error {
		if _, err := b.bucketCreated(ctx, bucket); !errors.Is(err, stream.ErrNoBucket) {
			return err
		}
		return nil // the operation finds its orphan later
	}
}

// confirmBucket returns ErrNotFound for an orphan. It must come between reading streams and showing
// them, because they may be those of a later bucket. store.update has such a check of its own.
func (b *buckets) confirmBucket(ctx context.Context, head wake.Subscription) error {
	orphan, err := b.isOrphan(ctx, head)
	if orphan {
		return ErrNotFound
	}
	return err
}

// currentKeys returns the keys of the bucket that has this name now. Errors wrap
// stream.ErrNoBucket.
func (b *buckets) currentKeys(ctx context.Context, bucket string) (*keys.Ring, error) {
	var created int64
	var ring *keys.Ring
	if err := together(ctx, func() (err error) {
		created, err = b.bucketCreated(ctx, bucket)
		return err
	}, func(ctx context.Context) (err error) {
		ring, err = b.keys.Read(ctx)
		return err
	}); err != nil {
		return nil, err
	}
	return ring.Of(bucket, created), nil
}

// keysOf returns the keys of a subscription's bucket.
func (b *buckets) keysOf(head wake.Subscription) *keys.Ring {
	return b.keys.Of(head.Bucket(), head.BucketCreated)
}

func (b *buckets) token(ctx context.Context, head wake.Subscription) (string, error) {
	return b.issue(ctx, b.keysOf(head), head)
}

// issue is token for a caller that has the bucket's keys.
func (b *buckets) issue(ctx context.Context, ring *keys.Ring, head wake.Subscription) (string, error) {
	grant := keys.Grant{Subscription: head.ID, Generation: head.Generation, WakeID: head.WakeID}
	return ring.Issue(ctx, grant, b.options.Now().Add(b.options.TokenTTL))
}

// verify returns the content of a token that the subscription's bucket has issued.
func (b *buckets) verify(ctx context.Context, id, token string) (keys.Grant, error) {
	bucket, _ := stream.CutSubscriptionID(id)
	ring, err := b.currentKeys(ctx, bucket)
	switch {
	case errors.Is(err, stream.ErrNoBucket):
		return keys.Grant{}, keys.ErrTokenInvalid
	case err != nil:
		return keys.Grant{}, err
	}
	return ring.Verify(ctx, token, b.options.Now())
}

// findOrphans reconciles the subscriptions whose bucket seems to be deleted, which erases and drops
// them.
func (s *scheduler) findOrphans() {
	for _, e := range s.entries {
		if e.bucketCreated == 0 || e.busy || e.stalled {
			continue
		}
		if bucket, _ := stream.CutSubscriptionID(e.id); s.metadata.CachedBucketCreated(bucket) != e.bucketCreated {
			s.enqueue(e)
		}
	}
}

// sweepAtOnce is the number of subscriptions that Sweep erases concurrently.
const sweepAtOnce = 32

// Sweep erases the subscriptions of a deleted bucket, which was created at the given time, so that
// they do not count in the usage of a new bucket of that name. Their drivers erase those that it
// misses.
func Sweep(ctx context.Context, metadata Metadata, bucket string, created int64) error {
	versions := make(map[string]uint64)
	err := metadata.ListCluster(ctx, state.HeadKey(stream.SubscriptionID(bucket, "")), func(key string, value []byte, version uint64) bool {
		if head, err := wake.DecodeSubscription(value); err == nil && head.BucketCreated == created {
			versions[strings.TrimPrefix(key, state.HeadPrefix)] = version
		}
		return true
	})
	var all errgroup.Group
	all.SetLimit(sweepAtOnce)
	for id, version := range versions {
		all.Go(func() error {
			if err := erase(ctx, metadata, id, version); !errors.Is(err, stream.ErrMetadataConflict) {
				return err
			}
			return nil
		})
	}
	return errors.Join(wrap("sweep", err), all.Wait())
}

// nameOf returns the name of the stream that has a path in a subscription's bucket. Errors wrap
// wake.ErrInvalid.
func nameOf(head wake.Subscription, path string) (stream.Name, error) {
	name, err := stream.MakeName(head.Bucket(), path)
	if err != nil {
		return "", fmt.Errorf("%w: %w", wake.ErrInvalid, err)
	}
	return name, nil
}

// inBucket puts a subscription's bucket before a path, a pattern or a prefix.
func inBucket(head wake.Subscription, path string) string { return head.Bucket() + "/" + path }
