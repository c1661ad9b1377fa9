package awareness

import (
	"sync"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
)

// deletions drops the channels of deleted streams. It follows the change feed only while the hub
// has channels, because any follower costs each append a lookup.
type deletions struct {
	hub      *Hub
	follower *feed.Follower // nil without a feed

	mu        sync.Mutex // lock order: mu, the feed's lock, Hub.mu
	following bool
}

func newDeletions(h *Hub, changes Feed) *deletions {
	d := &deletions{hub: h}
	if changes != nil {
		d.follower = changes.Follow(d)
	}
	return d
}

// adjust starts or stops following the feed. Hub.mu must not be held.
func (d *deletions) adjust() {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch needed := d.hub.channels.Free() < d.hub.channels.Size(); {
	case d.follower == nil || needed == d.following:
	case needed:
		d.follower.Add(feed.Deletions)
		d.following = true
	default:
		d.follower.Remove(feed.Deletions)
		d.following = false
	}
}

// Changed implements feed.Consumer.
func (d *deletions) Changed(e *feed.Change) {
	if !e.Gone || e.ID == 0 {
		d.hub.Invalidate(e.Name)
		return
	}
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	if deleted := d.hub.documents[e.Name]; deleted != nil && deleted.id <= e.ID {
		deleted.drop()
	}
}

// Gap implements feed.Consumer. It need not do anything, because lookups are trusted only briefly.
func (*deletions) Gap() {}

// Invalidate makes the next use of a stream's channels look the stream up. Call it after a request
// that may have deleted it.
func (h *Hub) Invalidate(name stream.Name) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if d := h.documents[name]; d != nil {
		d.verified = time.Time{}
	}
}
