package archive

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
)

// pollInterval is the minimum time between two polls for an overdue heartbeat.
const pollInterval = time.Second

var errNoHeartbeat = store.Unavailable("the bucket has no heartbeat of the store's nodes yet")

// heartbeat is a manifest.Heartbeat with its deletions indexed by name.
type heartbeat struct {
	*manifest.Heartbeat
	written time.Time // write time by the local clock, used only to measure the age
	ended   map[stream.Name]manifest.Ended
}

// heartbeats caches the newest heartbeat. It is refreshed on demand, not by a timer, so that a
// process that was suspended does not use a stale one, and an idle one makes no requests.
type heartbeats struct {
	objects objstore.Conditional
	store   string        // guarded by lock
	maxAge  time.Duration // age at which the object store should have a newer heartbeat
	newest  atomic.Pointer[heartbeat]
	polled  atomic.Pointer[time.Time] // when the last read ended; set after newest
	// lock is a mutex whose wait can be canceled; held while reading the heartbeat.
	lock chan struct{}
}

func newHeartbeats(b objstore.Conditional, store string, every time.Duration) *heartbeats {
	h := &heartbeats{objects: b, store: store, maxAge: every + time.Second, lock: make(chan struct{}, 1)}
	h.polled.Store(new(time.Time))
	return h
}

// current returns the newest heartbeat, or the cached one if the object store does not answer.
func (h *heartbeats) current(ctx context.Context) (*heartbeat, error) {
	return h.refresh(ctx, func(known *heartbeat) bool {
		return since(known.written) < h.maxAge || since(*h.polled.Load()) < pollInterval
	})
}

// after is like current, but always reads the object store if old is still the cached heartbeat.
func (h *heartbeats) after(ctx context.Context, old *heartbeat) (*heartbeat, error) {
	return h.refresh(ctx, func(known *heartbeat) bool { return known != old })
}

// refresh reads the heartbeat, unless the cached one suffices.
func (h *heartbeats) refresh(ctx context.Context, suffices func(known *heartbeat) bool) (*heartbeat, error) {
	// The second load keeps a poll that has just ended from vouching for the heartbeat that it
	// replaced.
	if known := h.newest.Load(); known != nil && suffices(known) && h.newest.Load() == known {
		return known, nil
	}
	if objstore.IsCachedOnly(ctx) {
		return nil, objstore.ErrNotCached
	}
	select {
	case h.lock <- struct{}{}:
		defer func() { <-h.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	known := h.newest.Load()
	if known != nil && suffices(known) {
		return known, nil
	}
	read, err := h.read(ctx)
	if err != nil && known != nil {
		read, err = known, nil
	}
	h.newest.Store(read)
	now := time.Now()
	h.polled.Store(&now)
	return read, err
}

func (h *heartbeats) read(ctx context.Context) (*heartbeat, error) {
	asked := time.Now()
	found, age, err := manifest.ReadHeartbeat(ctx, h.objects)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil, errNoHeartbeat
	case err != nil:
		return nil, err
	}
	if err := h.follow(ctx, found); err != nil {
		return nil, err
	}
	read := &heartbeat{Heartbeat: found, written: asked.Add(-age), ended: make(map[stream.Name]manifest.Ended)}
	for _, g := range found.Groups {
		for _, e := range g.Ended {
			read.ended[stream.Name(e.Name)] = e
		}
	}
	return read, nil
}

// follow accepts a heartbeat of the known cluster, or of one that was restored or recovered from
// it. Cached objects stay valid, because such a cluster gives new objects greater numbers.
func (h *heartbeats) follow(ctx context.Context, found *manifest.Heartbeat) error {
	if found.Store == h.store {
		if known := h.newest.Load(); known != nil && known.Store == found.Store && found.Epoch < known.Epoch {
			return fmt.Errorf("%w: it has a heartbeat of epoch %d after one of epoch %d", manifest.ErrForeign, found.Epoch, known.Epoch)
		}
		return nil
	}
	id, err := manifest.ReadIdentity(ctx, h.objects)
	if err != nil {
		return err
	}
	if id.Store != found.Store || id.Parent != h.store {
		return fmt.Errorf("%w: it has the heartbeat of store %s, and not of %s", manifest.ErrForeign, found.Store, h.store)
	}
	h.store = id.Store
	return nil
}

// since is like time.Since, but uses both clocks: the monotonic one may stop while a machine is
// suspended, and the wall clock may be set back.
func since(t time.Time) time.Duration { return max(time.Since(t), time.Since(t.Round(0))) }

// covers reports whether a root is at least as new as the one that the heartbeat names.
func (h *heartbeat) covers(s *manifest.GroupStatus, root *manifest.Root) bool {
	return root.Store == h.Store && root.Epoch == h.Epoch && root.Term >= s.Term && root.Applied >= s.Applied
}
