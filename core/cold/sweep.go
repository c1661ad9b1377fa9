package cold

import (
	"context"
	"slices"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Limits of one sweep, so that it does not delay checkpoints. Flushes run between the deletions.
const (
	maxGarbage = 256 // objects of a group deleted together
	maxOrphans = 256 // orphans of a group deleted in one scan
)

// sweeper deletes garbage and orphans.
type sweeper struct {
	store     objstore.Store
	manifest  *Manifest // nil without one
	reader    *Reader
	replicas  *replicaSet
	scanEvery time.Duration
	count     *FlushStats
	reclaim   func(context.Context)
	kick      func()

	// Puts and deletions back off separately, because deletions help when the disk is full.
	puts    *storeGate
	deletes storeGate
	scanAt  time.Time // time of the next scan for orphans
}

// sweepState is the sweeper's state for one group.
type sweepState struct {
	retired *retired
	scanned bool                 // this leader has scanned for orphans
	scans   int                  // number of scans by this leader
	fenced  uint64               // object number of the last fence
	moved   map[uint64]time.Time // without a manifest: earliest deletion time of objects that compaction has emptied
}

// retired is a batch of garbage that is deleted once all reads that may use it have ended.
type retired struct {
	keys    []string // object keys
	drained <-chan struct{}
}

// sweep deletes garbage and orphans in all groups that this node leads.
func (s *sweeper) sweep(ctx context.Context) {
	if now := time.Now(); !now.Before(s.scanAt) {
		s.scanAt = now.Add(s.scanEvery)
		s.resetScans()
	}
	for _, r := range s.replicas.all {
		switch now := time.Now(); {
		case ctx.Err() != nil || s.deletes.Closed(now):
			return
		case !r.Leads():
			r.sweep.scanned, r.sweep.retired = false, nil
		case r.backoff.Closed(now), s.manifest != nil && r.published == nil:
		case s.sweepOne(ctx, r):
			s.reclaim(ctx) // appends continued during the requests
		}
	}
}

// nextDue returns the time of the next scan for orphans, or the end of an unneeded object's grace period if that is earlier.
func (s *sweeper) nextDue(now time.Time) time.Time {
	next := s.scanAt
	for _, r := range s.replicas.all {
		if !r.canPublish(now) || r.sweep.retired != nil || s.deletes.Closed(now) {
			continue
		}
		pinned := r.pinned()
		for key, at := range r.published.unneeded {
			if !pinned.keeps(key) {
				next = earlier(next, at)
			}
		}
	}
	return next
}

// sweepOne deletes garbage and orphans of one group, and reports whether it called the object store.
func (s *sweeper) sweepOne(ctx context.Context, r *replica) bool {
	collected := s.collect(ctx, r)
	// A flush between the deletions may have dropped the claim of the root.
	if r.sweep.scanned || s.manifest != nil && (r.published == nil || !r.published.current) {
		return collected
	}
	s.scan(ctx, r)
	return true
}

// resetScans schedules another scan for orphans. Listing a store with a manifest costs money, so each leadership scans
// it only twice. The second scan finds late uploads of the former leader.
func (s *sweeper) resetScans() {
	for _, r := range s.replicas.all {
		r.sweep.scanned = r.sweep.scanned && s.manifest != nil && r.sweep.scans > 1
	}
}

// collect advances a batch of garbage through its steps: select it, wait for its readers, delete it, and remove it from
// the state. The deletion precedes the proposal, so that after a crash the state still lists the objects left to
// delete. It reports whether it called the object store.
func (s *sweeper) collect(ctx context.Context, r *replica) bool {
	if r.sweep.retired == nil && !s.retire(r) {
		return false
	}
	select {
	case <-r.sweep.retired.drained:
	default:
		return false
	}
	for _, key := range r.sweep.retired.keys {
		if id, ok := coldobject.ParseKey(key); ok && id.Group != r.ID() {
			continue // another group owns it; Sweep drops the shared reference
		}
		if invariants.Enabled && r.published != nil {
			r.checkUnneeded(key)
		}
		buggify.Delay("cold: before the deletion of garbage")
		if !s.remove(ctx, key) {
			return true
		}
		s.count.Deleted.Add(1)
		s.reclaim(ctx)
	}
	s.forget(ctx, r)
	return true
}

// checkUnneeded asserts that neither the root nor the leader's state needs an object.
func (r *replica) checkUnneeded(key string) {
	invariants.Check(!slices.Contains(r.published.root.Keys(), key), "the root names no object that is deleted")
	if id, ok := coldobject.ParseKey(key); ok {
		// Only a leader's state is known to be current, so the term is checked before and after reading it.
		term := r.published.term
		needed := r.Term() == term && r.Refers(id.In(r.ID())) && r.Term() == term
		invariants.Check(!needed, "no stream has bytes in an object that is deleted")
	}
}

// forget removes the deleted batch from the group's state.
func (s *sweeper) forget(ctx context.Context, r *replica) {
	garbage, deleted := r.Garbage(), []uint64(nil)
	for _, key := range r.sweep.retired.keys {
		if id, ok := coldobject.ParseKey(key); ok && slices.Contains(garbage, id.In(r.ID())) {
			deleted = append(deleted, id.In(r.ID()))
		}
		if r.published != nil {
			delete(r.published.unneeded, key)
		}
	}
	if r.sweep.retired = nil; len(deleted) == 0 {
		return
	}
	buggify.Delay("cold: between deleting garbage and recording that")
	if buggify.Fail("cold: the proposal that records deleted garbage is lost") {
		r.commitFailed(errInjected)
		return
	}
	if err := r.Sweep(ctx, deleted); err != nil {
		r.commitFailed(err)
		return
	}
	r.backoff.Succeed()
	s.kick() // there may be more
}

// retire selects the next batch of garbage, and reports whether there is one.
func (s *sweeper) retire(r *replica) bool {
	keys := s.deletable(r)
	if len(keys) == 0 {
		return false
	}
	r.sweep.retired = &retired{keys: keys, drained: s.reader.pins.retire(r.ID(), s.kick)}
	return true
}

// deletable returns the keys of objects that neither the state nor the manifest, if there is one, references.
func (s *sweeper) deletable(r *replica) (keys []string) {
	if s.manifest != nil {
		return slices.DeleteFunc(r.published.deletable(time.Now(), r.pinned(), maxGarbage), func(key string) bool {
			id, ok := coldobject.ParseKey(key)
			return ok && r.Refers(id.In(r.ID()))
		})
	}
	now := time.Now()
	for _, object := range r.Garbage() {
		if len(keys) < maxGarbage && !now.Before(r.sweep.moved[object]) {
			keys = append(keys, coldobject.Of(r.ID(), object).Key())
		}
	}
	return keys
}

// scan finds objects that an earlier leader left behind. It deletes them, or with a manifest schedules their deletion.
// One scan per leadership would suffice, except for uploads that arrive late; Options.ScanEvery covers those.
func (s *sweeper) scan(ctx context.Context, r *replica) {
	orphans, err := s.orphans(ctx, r)
	if err != nil {
		s.deletes.failed(ctx, "list", err)
		return
	}
	buggify.Delay("cold: between listing orphans and releasing them")
	for i, key := range orphans {
		switch {
		case s.manifest != nil:
			r.published.orphan(key, time.Now().Add(s.manifest.Grace))
		case i == maxOrphans:
			s.kick()
			return
		case !s.remove(ctx, key):
			return
		default:
			s.count.Orphans.Add(1)
			s.reclaim(ctx)
		}
	}
	r.sweep.scanned = true
	r.sweep.scans++
}

// orphans returns the keys of objects that the group's state does not know and never will.
func (s *sweeper) orphans(ctx context.Context, r *replica) (keys []string, err error) {
	prefixes := []string{coldobject.Prefix(r.ID())}
	if s.manifest != nil {
		prefixes = append(prefixes, coldobject.PrivatePrefix+coldobject.Prefix(r.ID()))
	}
	for _, prefix := range prefixes {
		for object, err := range s.store.List(ctx, prefix) {
			if err != nil {
				return nil, err
			}
			if id, ok := coldobject.ParseAnyKey(object.Key); ok && r.isOrphan(id.Object) {
				invariants.Mark("cold: a scan finds an orphan")
				keys = append(keys, object.Key)
			}
		}
	}
	return keys, nil
}

// remove deletes an unreferenced object and reports whether that succeeded.
func (s *sweeper) remove(ctx context.Context, key string) bool {
	if err := s.store.Delete(ctx, key); err != nil {
		s.deletes.failed(ctx, "delete", err)
		return false
	}
	s.deletes.succeeded()
	s.puts.Open() // the deletion freed space, so retry uploads
	if id, ok := coldobject.ParseKey(key); ok {
		s.reader.forget(id)
	}
	return true
}

// fence commits a flush without an object, and schedules a scan for orphans. The state accepts objects only in
// increasing order of their numbers, so afterwards every unknown object with a lower number is an orphan. Without a
// fence, an orphan of this term would stay until the next term, and an orphan on a follower's disk until the group
// flushes again.
func (r *replica) fence(ctx context.Context) error {
	object := r.NextObject()
	if err := r.Commit(ctx, stream.Flush{Object: object}); err != nil {
		return err
	}
	buggify.Delay("cold: after the commit of a fence")
	r.sweep.fenced, r.sweep.scanned = object, false
	return r.Sweep(ctx, []uint64{object})
}

// isOrphan reports whether the state does not know an object, and never will.
func (r *replica) isOrphan(object uint64) bool {
	// An object goes from referenced to garbage and never back, so checking in this order cannot miss it.
	return r.Abandoned(object) || object < r.sweep.fenced && !r.Refers(object) && !slices.Contains(r.Garbage(), object)
}
