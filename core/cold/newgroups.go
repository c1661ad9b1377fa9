package cold

import (
	"context"
	"slices"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// heirPause is the time between two looks for the roots of groups that came of a split.
const heirPause = time.Second

// mayPublish reports whether the bucket can do without the slots that a group has given away since its last root: its streams
// there are the only ones in the bucket until the new group has a root, and until readers hear of that.
func (f *Flusher) mayPublish(ctx context.Context, r *replica, cut *stream.Cut) bool {
	c, root := f.claim.Load(), &r.published.root
	if len(cut.Given()) == 0 || c.store.ShareOf(r.ID(), cut.Claim()) == c.store.ShareOf(r.ID(), root.Share) {
		return true
	}
	if r.isFinal() { // no heartbeat may follow, and a restore only needs the roots
		return !slices.ContainsFunc(cut.Given(), func(g stream.Given) bool {
			child, err := manifest.ReadRoot(ctx, c.roots, g.Group)
			return err != nil || child.Epoch != c.store.Epoch || child.Applied == 0
		})
	}
	h, _, err := manifest.ReadHeartbeat(ctx, c.roots)
	return err == nil && h.Store == c.store.Store && h.Epoch == c.store.Epoch &&
		!slices.ContainsFunc(cut.Given(), func(g stream.Given) bool { return !h.Lists(g.Group) })
}
