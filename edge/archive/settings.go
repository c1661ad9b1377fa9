package archive

import (
	"context"
	"fmt"

	"ursula/core/base/feature"
	"ursula/core/store"
	"ursula/core/store/namespace"
)

// Settings returns those settings of a bucket that change what reads return, as of the heartbeat.
// For a bucket that is newer than the heartbeat, it returns store.ErrUnavailable.
func (r *Reader) Settings(ctx context.Context, bucket string) (namespace.Settings, error) {
	h, err := r.heartbeats.current(ctx)
	if err == nil && !h.knows(bucket) {
		h, err = r.heartbeats.after(ctx, h)
	}
	switch {
	case err != nil:
		return namespace.Settings{}, unavailable(err)
	case !h.knows(bucket):
		return namespace.Settings{}, store.Unavailable(fmt.Sprintf("the heartbeat lacks the settings of bucket %s", bucket))
	}
	return namespace.Reading(h.Buckets[bucket]).Settings(), nil
}

// knows reports whether the heartbeat has a bucket's read settings. Below feature.Applications
// there are none to know.
func (h *heartbeat) knows(bucket string) bool {
	_, listed := h.Buckets[bucket]
	return listed || h.FeatureVersion < feature.Applications
}
