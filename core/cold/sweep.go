package cold

import (
	"context"
	"slices"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/stream"
)

// The bounds of one step of sweeping, so that checkpoints are not kept waiting. Flushes run between the deletions.
const (
	maxGarbage = 256 // objects of a group deleted together
	maxOrphans = 256 // orphans of a group deleted in one scan
)

// retired is garbage of a group that is deleted when nobody reads it any more.
type retired struct {
	keys   []string // of objects
	unread <-chan struct{}
}

// sweep lets objects go in all groups that this node leads.
func (f *Flusher) sweep(ctx context.Context) {
	if now := time.Now(); !now.Before(f.scanAt) {
		f.scanAt = now.Add(f.scanEvery)
		f.forgetScans()
	}
	for _, r := range f.replicas {
		switch now := time.Now(); {
		case ctx.Err() != nil || f.deletes.Closed(now):
			return
		case !r.Leads():
			r.scanned, r.retired = false, nil
		case r.rest.Closed(now), f.manifest != nil && r.published == nil:
		case f.sweepOne(ctx, r):
			f.relieve(ctx) // what piled up during these calls to the object store
		}
	}
}

// sweepOne lets objects of one group go and reports whether it called the
// object store.
func (f *Flusher) sweepOne(ctx context.Context, r *replica) bool {
	collected := f.collect(ctx, r)
	if r.scanned || r.published != nil && !r.published.current {
		return collected
	}
	f.scan(ctx, r)
	return true
}

// forgetScans has the flusher look for orphans again. A store with a manifest costs money for each
// look: two for each leadership find what a former leader put too late.
func (f *Flusher) forgetScans() {
	for _, r := range f.replicas {
		r.scanned = r.scanned && f.manifest != nil && r.scans > 1
	}
}

// collect takes a group's garbage one step further: noticed, then waiting for
// its readers, then deleted, then out of the state. The deletion comes before
// the proposal, so that the state remembers what is left to delete. It reports
// whether it called the object store.
func (f *Flusher) collect(ctx context.Context, r *replica) bool {
	if r.retired == nil && !f.retire(r) {
		return false
	}
	select {
	case <-r.retired.unread:
	default:
		return false
	}
	for _, key := range r.retired.keys {
		if id, ok := coldobject.ParseKey(key); ok && id.Group != r.ID() {
			continue // Sweep gives it back
		}
		if !f.remove(ctx, key) {
			return true
		}
		f.count.deleted.Add(1)
		f.relieve(ctx)
	}
	f.forget(ctx, r)
	return true
}

// forget has the group's state forget garbage that is deleted.
func (f *Flusher) forget(ctx context.Context, r *replica) {
	garbage, deleted := r.Garbage(), []uint64(nil)
	for _, key := range r.retired.keys {
		if id, ok := coldobject.ParseKey(key); ok && slices.Contains(garbage, id.In(r.ID())) {
			deleted = append(deleted, id.In(r.ID()))
		}
		if r.published != nil {
			delete(r.published.unneeded, key)
		}
	}
	if r.retired = nil; len(deleted) == 0 {
		return
	}
	if err := r.Sweep(ctx, deleted); err != nil {
		f.commitFailed(r, err)
		return
	}
	r.rest.Succeed()
	f.Kick() // there may be more
}

// retire notes what is to be deleted next, and reports whether there is any.
func (f *Flusher) retire(r *replica) bool {
	keys := f.deletable(r)
	if len(keys) == 0 {
		return false
	}
	r.retired = &retired{keys: keys, unread: f.reader.pins.retire(r.ID(), f.Kick)}
	return true
}

// deletable returns the keys of objects that nothing needs: neither the state nor, if there is
// one, the manifest.
func (f *Flusher) deletable(r *replica) (keys []string) {
	if f.manifest != nil {
		return slices.DeleteFunc(r.published.deletable(time.Now(), r.pinned(), maxGarbage), func(key string) bool {
			id, ok := coldobject.ParseKey(key)
			return ok && r.Refers(id.In(r.ID()))
		})
	}
	now := time.Now()
	for _, object := range r.Garbage() {
		if len(keys) < maxGarbage && !now.Before(r.moved[object]) {
			keys = append(keys, coldobject.Of(r.ID(), object).Key())
		}
	}
	return keys
}

// scan looks for objects that an earlier leader left behind. Once is enough for
// each time that this node begins to lead, but for a Put that arrives late;
// hence ScanEvery.
func (f *Flusher) scan(ctx context.Context, r *replica) {
	orphans, err := f.orphans(ctx, r)
	if err != nil {
		f.sweepFailed(ctx, "list", err)
		return
	}
	for i, key := range orphans {
		switch {
		case f.manifest != nil:
			r.published.orphan(key, time.Now().Add(f.manifest.Grace))
		case i == maxOrphans:
			f.Kick()
			return
		case !f.remove(ctx, key):
			return
		default:
			f.count.orphans.Add(1)
			f.relieve(ctx)
		}
	}
	r.scanned = true
	r.scans++
}

// orphans returns the keys of objects that the group's state does not know and never will.
func (f *Flusher) orphans(ctx context.Context, r *replica) (keys []string, err error) {
	prefixes := []string{coldobject.Prefix(r.ID())}
	if f.manifest != nil {
		prefixes = append(prefixes, coldobject.PrivatePrefix+coldobject.Prefix(r.ID()))
	}
	for _, prefix := range prefixes {
		for object, err := range f.store.List(ctx, prefix) {
			if err != nil {
				return nil, err
			}
			if id, ok := coldobject.ParseAnyKey(object.Key); ok && r.isOrphan(id.Object) {
				keys = append(keys, object.Key)
			}
		}
	}
	return keys, nil
}

// remove deletes an object that nothing reaches and reports whether the object store
// did it.
func (f *Flusher) remove(ctx context.Context, key string) bool {
	if err := f.store.Delete(ctx, key); err != nil {
		f.sweepFailed(ctx, "delete", err)
		return false
	}
	f.works(&f.deletes)
	f.puts.Open() // there is more room now
	if id, ok := coldobject.ParseKey(key); ok {
		f.reader.forget(id)
	}
	return true
}

func (f *Flusher) sweepFailed(ctx context.Context, op string, err error) {
	f.fails(ctx, &f.deletes, op, err)
}

// fence commits a flush without an object, and has orphans looked for. The state takes objects in the order of their numbers, so
// from now on no proposal can give a range to an object with a lower number that the state does not know. Without a fence, an
// orphan of this term would stay until the next one, and an orphan on a follower's disk until the group flushes again.
func (f *Flusher) fence(ctx context.Context, r *replica) error {
	object := r.NextObject()
	if err := r.Commit(ctx, stream.Flush{Object: object}); err != nil {
		return err
	}
	r.fenced, r.scanned = object, false
	return r.Sweep(ctx, []uint64{object})
}

// isOrphan reports whether the state does not know an object, and never will.
func (r *replica) isOrphan(object uint64) bool {
	// An object goes from referred to garbage and never back, so this order misses neither.
	return r.Abandoned(object) || object < r.fenced && !r.Refers(object) && !slices.Contains(r.Garbage(), object)
}
