package node

import (
	"context"
	"sync"

	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/subscription"
)

// ListCluster implements subscription.Metadata.
func (r metadata) ListCluster(ctx context.Context, prefix string, visit subscription.Visit) error {
	var mu sync.Mutex
	more := true
	return r.node.forAllNow(ctx, func(ctx context.Context, id uint32) error {
		_, err := r.list(ctx, id, "", prefix, func(key string, value []byte, version uint64) bool {
			mu.Lock()
			defer mu.Unlock()
			more = more && visit(key, value, version)
			return more
		})
		return err
	})
}

// Admit implements subscription.Metadata.
func (r metadata) Admit(bytes int64) error {
	return r.node.settings.Of(stream.DefaultBucket).Admit(r.node.used(stream.DefaultBucket), namespace.Used{Bytes: bytes})
}
