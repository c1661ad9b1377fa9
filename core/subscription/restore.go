package subscription

import (
	"errors"
	"strings"

	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// LostInRestore reports whether a restore must delete a metadata entry. A bookmark has log indexes
// of the old cluster.
func LostInRestore(key string) bool { return state.IsBookmarkKey(key) }

// Restore returns a metadata entry as it must be after its store was restored, or nil if it stays
// as it is. A cursor in lost data goes back to where the loss begins. The streams have been
// renewed.
func Restore(key string, value []byte, find func(stream.Name) (stream.Info, error)) ([]byte, error) {
	rest, ok := strings.CutPrefix(key, state.LinkPrefix)
	if !ok {
		return nil, nil
	}
	id, path, _ := strings.Cut(rest, "/")
	bucket, _ := stream.CutSubscriptionID(id)
	link, err := wake.DecodeLink(path, value)
	if err != nil {
		return nil, err
	}
	name, err := stream.MakeName(bucket, path)
	if err != nil {
		return nil, err
	}
	info, err := find(name)
	switch {
	case errors.Is(err, stream.ErrNotFound), errors.Is(err, stream.ErrGone):
		return nil, nil // the subscription finds out
	case err != nil || link.Left(info, true) || info.Check(link.Acked) == nil:
		return nil, err
	}
	return link.Resume(info).Encode(), nil
}

// BucketCreated returns the newest creation time of a bucket that its subscriptions in these groups
// record, or 0. A restore that has lost the bucket's own entry gives it this time, so that it keeps
// its subscriptions and keys.
func BucketCreated(groups []*stream.Machine, bucket string) (created int64) {
	for _, m := range groups {
		m.EachMetadata(state.HeadKey(stream.SubscriptionID(bucket, "")), func(_ string, value []byte, _ uint64) bool {
			head, _ := wake.DecodeSubscription(value) // its driver reports the error
			created = max(created, head.BucketCreated)
			return true
		})
	}
	return created
}

// CountWebhooks returns the number of subscriptions in these groups that call a webhook.
func CountWebhooks(groups []*stream.Machine) (n int) {
	for _, m := range groups {
		m.EachMetadata(state.HeadPrefix, func(_ string, value []byte, _ uint64) bool {
			head, _ := wake.DecodeSubscription(value) // its driver reports the error
			if head.Config.Type == wake.Webhook {
				n++
			}
			return true
		})
	}
	return n
}
