package subscription

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ursula/core/stream"
	"ursula/core/subscription/state"
)

// Scope is the ids that a client may use: whole ids, and prefixes followed by "*". An empty scope
// is every id. Clients with the same scope can delete each other's subscriptions, so limits treat
// them as one tenant.
type Scope []string

func (s Scope) isAll() bool { return len(s) == 0 || slices.Contains(s, "*") }

// share returns the scope by which the client's subscriptions in a bucket are limited. A bucket
// other than the built-in one is one tenant.
func (s Scope) share(bucket string) Scope {
	if bucket == stream.DefaultBucket {
		return s
	}
	return Scope{stream.SubscriptionID(bucket, "*")}
}

// tenant returns a short name for the scope, or "" if it is every id.
func (s Scope) tenant() string {
	if s.isAll() {
		return ""
	}
	sum := sha256.Sum256([]byte(strings.Join(slices.Compact(slices.Sorted(slices.Values(s))), " ")))
	return hex.EncodeToString(sum[:8])
}

func (s Scope) covers(id string) bool {
	return len(s) == 0 || slices.ContainsFunc(s, func(pattern string) bool {
		prefix, open := strings.CutSuffix(pattern, "*")
		return id == pattern || open && strings.HasPrefix(id, prefix)
	})
}

// checkRoom enforces the node's limit of subscriptions. A tenant whose scope is not every id gets
// one more only while it has fewer than are free, so it takes at most half of what the others
// leave.
//
// The scheduler may still count deleted subscriptions, so near a limit the metadata entries are
// counted.
func (c catalog) checkRoom(ctx context.Context, bucket string, scope Scope) error {
	limit, driven := c.options.Limits.Subscriptions, int(c.inbox.driven.Load())
	if 2*driven < limit || scope.isAll() && driven < limit {
		return nil
	}
	var total, own int
	err := c.metadata.ListAll(ctx, state.HeadPrefix, func(key string, _ []byte, _ uint64) bool {
		total++
		id := strings.TrimPrefix(key, state.HeadPrefix)
		if in, _ := stream.CutSubscriptionID(id); in == bucket && scope.covers(id) {
			own++
		}
		return true
	})
	switch {
	case err != nil:
		return err
	case total >= limit:
		return fmt.Errorf("%w: a node has at most %d subscriptions, and %d of them are yours", ErrLimit, limit, own)
	case !scope.isAll() && own >= limit-total:
		return fmt.Errorf("%w: your ids have %d subscriptions on this node, and their share is now %d of its %d",
			ErrLimit, own, (limit-total+own+1)/2, limit)
	}
	return nil
}

// checkQuota asks whether the bucket has room for the entries that a client's request adds. Links
// that a pattern finds later are never refused for the quota, because a worker must be woken to
// drain a full bucket.
func checkQuota(ctx context.Context, d *draft, linksBefore int) error {
	if d.Version != 0 && d.Head.Links <= linksBefore {
		return nil
	}
	batch, err := d.Batch()
	if err != nil {
		return wrap("encode", err)
	}
	if d.Version != 0 {
		batch.Sets = batch.Sets[1:] // the head replaces itself
	}
	size := 0
	for _, set := range batch.Sets {
		size += len(set.Key) + len(set.Value)
	}
	if err = d.store.metadata.Admit(ctx, d.Head.Bucket(), int64(size)); errors.Is(err, stream.ErrBucketFull) {
		return fmt.Errorf("%w: %w", ErrLimit, err)
	}
	return err
}
