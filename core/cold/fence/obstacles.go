package fence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/formats"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// rootsEvery is the interval at which a node compares one of the groups that it leads with the
// store, as a start would.
const rootsEvery = time.Minute

// obstacles are the documents in the store that would stop the node's next start, or keep it from
// using the store then. A document counts after two checks in a row, because a store may wrongly
// deny once that an object exists.
type obstacles struct {
	mu       sync.Mutex
	failures map[string]int // checks in a row, by key
}

// note records the outcome of a document's check. An error that says nothing about the document
// changes nothing.
func (o *obstacles) note(log *slog.Logger, key string, err error) {
	if err != nil && !isObstacle(err) {
		return
	}
	o.mu.Lock()
	before := o.failures[key]
	if err == nil {
		delete(o.failures, key)
	} else {
		o.failures[key] = min(before+1, 2)
	}
	o.mu.Unlock()
	switch {
	case err != nil && before == 1:
		log.Error("a document in the object store would stop the next start of this node; repair it first", "key", key, "err", err)
	case err == nil && before == 2:
		log.Info("a document in the object store no longer stops the next start", "key", key)
	}
}

func (o *obstacles) suspects(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failures[key] > 0
}

func isObstacle(err error) bool {
	return mustStop(err) || errors.Is(err, formats.ErrNewer) || errors.Is(err, manifest.ErrDamaged) ||
		errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrTooLarge)
}

// Obstacles returns the keys of the documents in the store that would stop the node's next start,
// in order. It does not block.
func (g *Guard) Obstacles() []string {
	o := &g.obstacles
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o.failures)), func(key string) bool { return o.failures[key] < 2 })
}

// watchRoots checks the roots of the groups that this node leads in turn, and repeats the checks
// that have failed.
func (g *Guard) watchRoots(ctx context.Context, id manifest.StoreIdentity) {
	h := history{g.options.Groups, g.options.Store, id}
	for turn := 0; backoff.Sleep(ctx, rootsEvery) == nil; turn++ {
		led := g.options.Groups.Led()
		var due []uint32
		for group := range uint32(h.groups.Count()) {
			if len(led) > 0 && group == led[turn%len(led)] || g.obstacles.suspects(manifest.RootKey(group)) {
				due = append(due, group)
			}
		}
		if len(due) > 0 || g.obstacles.suspects(manifest.HeartbeatKey) {
			g.checkRoots(ctx, h, due)
		}
	}
}

func (g *Guard) checkRoots(ctx context.Context, h history, groups []uint32) {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	beat, err := h.heartbeat(ctx)
	g.obstacles.note(g.options.Log, manifest.HeartbeatKey, err)
	for _, group := range groups {
		g.obstacles.note(g.options.Log, manifest.RootKey(group), h.checkForStart(ctx, group, beat))
	}
}

// checkForStart returns the error that a group's root would cause at a start, in checkAll or when
// the leader claims it. A missing or damaged root stops no start, and package audit reports it.
func (h history) checkForStart(ctx context.Context, group uint32, beat manifest.Heartbeat) error {
	root, err := manifest.ReadRoot(ctx, h.roots, group)
	switch {
	case err != nil:
		return ignoreUnreadable(err)
	case root.Store != h.store.Store:
		return fmt.Errorf("%w: the root names store %s, and this is %s", manifest.ErrForeign, root.Store, h.store.Store)
	case root.Epoch > h.store.Epoch:
		return fmt.Errorf("%w: the root has epoch %d, and this data directory is of epoch %d", manifest.ErrFenced, root.Epoch, h.store.Epoch)
	case root.Epoch < h.store.Epoch:
		return nil
	}
	var status manifest.GroupStatus
	if int(group) < len(beat.Groups) {
		status = beat.Groups[group]
	}
	return h.compare(ctx, root, status)
}
