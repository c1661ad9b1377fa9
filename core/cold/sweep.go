package cold

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// These limits make the groups take turns. sweepTurn shares the time between the sweeper and the
// other jobs.
const (
	maxGarbage = 256 // objects of a group deleted together
	maxOrphans = 256 // orphans of a group deleted in one scan
)

// sweeper deletes garbage (objects that are no longer referenced) and orphans (uploads that were
// never committed).
type sweeper struct {
	store     objstore.Store
	manifest  *Manifest // nil if the store has no manifest
	reader    *Reader
	inspector *inspector
	replicas  *replicaSet
	scanEvery time.Duration
	count     *FlushStats
	proceed   func(context.Context) bool // see sweepTurn.proceed
	reclaim   func(context.Context)
	kick      func()

	violations *invariants.Violations

	// puts and deletes are the backoffs for failed uploads and failed deletions. They are separate
	// because deletions must continue when uploads fail on a full store.
	puts    *storeBackoff
	deletes storeBackoff
	scanAt  time.Time // time of the next scan for orphans
	// turn is a round-robin counter, so that after a failure the next sweep begins with the next
	// group.
	turn int
}

// sweepState is the sweeper's state for one group.
type sweepState struct {
	retired *retired
	scanned bool   // this leader has scanned for orphans
	scans   int    // number of scans by this leader
	fenced  uint64 // object number committed by the last call of replica.fence
	// moved holds the earliest deletion time of each object that compaction has emptied. It is used
	// only without a manifest.
	moved map[uint64]time.Time
}

// retired is a batch of garbage that has been selected for deletion. Reads that began before the
// selection may still use its objects, so the deletion waits until they have ended. The drained
// channel is closed then.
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
	for range s.replicas.all {
		r := s.replicas.all[s.turn%len(s.replicas.all)]
		if ctx.Err() != nil || s.deletes.Paused(time.Now()) {
			return
		}
		s.turn++
		switch now := time.Now(); {
		case !r.Leads():
			r.sweep.scanned, r.sweep.retired = false, nil
		case r.backoff.Closed(now), s.manifest != nil && r.published == nil:
		case s.sweepOne(ctx, r) && !s.proceed(ctx):
			return
		}
	}
}

// measure counts the objects that are still due for deletion, up to maxGarbage for each group. It
// returns how many of them are merely deferred, for example until a read or an inspection ends.
func (s *sweeper) measure() (deferred int) {
	overdue := 0
	for _, r := range s.replicas.all {
		if r.Leads() && (s.manifest == nil || r.published != nil) {
			due, i := len(s.deletable(r)), &r.inspection
			overdue += min(due+i.vetoed, maxGarbage)
			if i.err == nil && r.gate.Hold() == 0 {
				deferred += due
			}
		}
	}
	s.count.Overdue.Store(int64(overdue))
	return deferred
}

// nextDue returns when the sweeper next has work: at the next scan for orphans, or when an
// unreferenced object's grace period ends, whichever is earlier.
func (s *sweeper) nextDue(now time.Time) time.Time {
	next := s.scanAt
	for _, r := range s.replicas.all {
		if !r.canPublish(now) || r.sweep.retired != nil || s.deletes.Paused(now) || r.descendants.waiting(now) {
			continue
		}
		if i := &r.inspection; i.running || i.wanted || r.gate.Hold() > 0 {
			continue // the inspector wakes the flusher
		}
		for _, at := range r.published.unneeded {
			next = earlier(next, at)
		}
	}
	return next
}

// sweepOne deletes garbage and orphans of one group, and reports whether it called the object
// store.
func (s *sweeper) sweepOne(ctx context.Context, r *replica) bool {
	collected := s.collect(ctx, r)
	// With a manifest, scan needs r.published, which is non-nil only while this node holds its
	// claim on the group's root (see rootClaimer). The caller has checked r.published, but it may
	// be nil by now: other jobs run during deletions, and this node may give up the claim if one
	// fails.
	if r.sweep.scanned || s.manifest != nil && (r.published == nil || !r.published.current) {
		return collected
	}
	if s.manifest == nil && r.descendants.waiting(time.Now()) { // the scan could delete nothing
		return collected
	}
	s.scan(ctx, r)
	return true
}

// resetScans schedules another scan for orphans in each group.
//
// If the store has a manifest, resetScans skips the groups that this leader has already scanned
// twice, because listing such a store costs money. The second scan is needed because a former
// leader's uploads can arrive after the first.
func (s *sweeper) resetScans() {
	for _, r := range s.replicas.all {
		r.sweep.scanned = r.sweep.scanned && s.manifest != nil && r.sweep.scans > 1
	}
}

// collect selects a batch of garbage and deletes it, and reports whether it called the object
// store. If reads in progress may still use the batch, collect deletes nothing yet. A later call
// then continues with the same batch.
//
// collect first deletes the objects from the store, and only then removes them from the group's
// garbage list. So after a crash, that list still has every object that remains to be deleted.
func (s *sweeper) collect(ctx context.Context, r *replica) bool {
	if r.descendants.pause.Paused(time.Now()) {
		r.sweep.retired = nil // the findings that cleared the batch may expire meanwhile
		return false
	}
	if r.sweep.retired == nil && !s.retire(r) {
		return false
	}
	select {
	case <-r.sweep.retired.drained:
	default:
		return false
	}
	if !r.knowsDamage(ctx, time.Now()) {
		return false
	}
	var rest *retired // what is left for the next turn
	var kept []string
	for i, key := range r.sweep.retired.keys {
		if s.protects(ctx, r, key) {
			kept = append(kept, key)
		} else if id, ok := coldobject.ParseKey(key); ok && id.Group != r.ID() {
			// Another group owns the object; s.forget only drops this group's reference to it.
			continue
		} else if s.remove(ctx, r, key) {
			s.count.Deleted.Add(1)
		} else {
			r.sweep.retired.keys = r.sweep.retired.keys[:i] // the others are selected again
			break
		}
		if batch := r.sweep.retired; i+1 < len(batch.keys) && !s.proceed(ctx) {
			rest, batch.keys = &retired{batch.keys[i+1:], batch.drained}, batch.keys[:i+1]
			break
		}
	}
	r.sweep.retired.keys = slices.DeleteFunc(r.sweep.retired.keys, func(key string) bool { return slices.Contains(kept, key) })
	if len(kept) > 0 {
		s.kick() // there may be more garbage
	}
	s.forget(ctx, r)
	r.sweep.retired = rest
	s.inspector.renew(r)
	return true
}

// forget runs after the objects in r.sweep.retired have been deleted from the store. It proposes a
// command that removes them from the garbage list in the group's state.
func (s *sweeper) forget(ctx context.Context, r *replica) {
	garbage, deleted := sortedGarbage(r), []uint64(nil)
	for _, key := range r.sweep.retired.keys {
		if id, ok := coldobject.ParseKey(key); ok && hasObject(garbage, id.In(r.ID())) {
			deleted = append(deleted, id.In(r.ID()))
		}
		if r.published != nil {
			delete(r.published.unneeded, key)
			delete(r.published.kept.by, key)
		}
	}
	r.sweep.retired = nil
	if len(deleted) == 0 {
		return
	}
	if err := r.Sweep(ctx, deleted); err != nil {
		r.commitFailed(err)
		return
	}
	r.backoff.Succeed()
	s.kick() // there may be more garbage
}

// retire selects the next batch of garbage to delete, stores it in r.sweep.retired, and reports
// whether there is one. Reads that are now in progress may still use these objects. So the batch
// must not be deleted until its drained channel is closed, which signals that those reads have
// ended.
func (s *sweeper) retire(r *replica) bool {
	keys := s.inspector.cleared(r, s.deletable(r))
	if len(keys) == 0 {
		return false
	}
	r.sweep.retired = &retired{keys: shuffled(keys), drained: s.reader.pins.retire(r.ID(), s.kick)}
	return true
}

// shuffled shuffles keys in place. A batch stops at its first failure, and an undeletable object
// must not block the others forever.
func shuffled(keys []string) []string {
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys
}

// deletable returns the keys of up to maxGarbage objects that may be deleted now. An object
// qualifies if no stream references it and its grace period, if any, has ended. If the store has a
// manifest, the object must also be needed by neither the root nor a backup.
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

// scan lists the store to find orphans, such as uploads that an earlier leader never committed. If
// the store has no manifest, scan deletes them at once. Otherwise it schedules their deletion for
// after the grace period, because readers of an older root may still need them.
//
// A former leader's upload can arrive after the first scan. So the scan is repeated after
// Options.ScanEvery (see resetScans).
func (s *sweeper) scan(ctx context.Context, r *replica) {
	p, began := r.published, time.Now()
	orphans, err := s.orphans(ctx, r)
	if err != nil {
		s.deletes.failed(ctx, "list", err)
		return
	}
	if r.published != p { // the claim on the root has ended meanwhile
		return
	}
	if s.manifest == nil && len(orphans) > 0 && !r.knowsDamage(ctx, began) {
		return
	}
	for i, key := range shuffled(orphans) {
		switch {
		case s.manifest != nil:
			r.published.orphan(key, time.Now().Add(s.manifest.Grace))
		case s.protects(ctx, r, key):
		case i >= maxOrphans:
			s.kick()
			return
		case !s.remove(ctx, r, key):
			return
		default:
			s.count.Orphans.Add(1)
			if !s.proceed(ctx) {
				return
			}
		}
	}
	r.sweep.scanned = true
	r.sweep.scans++
}

// orphans lists the group's objects in the store, and returns the keys of the orphans. The group's
// state does not know those objects, and no pending proposal can still add them.
func (s *sweeper) orphans(ctx context.Context, r *replica) (keys []string, err error) {
	prefixes := []string{coldobject.Prefix(r.ID())}
	if s.manifest != nil {
		prefixes = append(prefixes, coldobject.PrivatePrefix+coldobject.Prefix(r.ID()))
	}
	// Backups may keep a long list of garbage, which isOrphan would search for each of its objects.
	garbage, flushed := sortedGarbage(r), time.Now()
	err = r.jobs.call(func() error {
		for _, prefix := range prefixes {
			for object, err := range s.store.List(ctx, prefix) {
				if err != nil {
					return err
				}
				if id, ok := coldobject.ParseAnyKey(object.Key); ok && !hasObject(garbage, id.Object) && r.isOrphan(id.Object) {
					invariants.Mark("cold: a scan finds an orphan")
					keys = append(keys, object.Key)
				}
				if time.Since(flushed) >= turnTime {
					// Appends must not fill memory during the hundred pages of a large group.
					r.jobs.locked(func() { s.reclaim(ctx) })
					flushed = time.Now()
				}
			}
		}
		return nil
	})
	return keys, err
}

func sortedGarbage(r *replica) []uint64 { return slices.Sorted(slices.Values(r.Garbage())) }

func hasObject(sorted []uint64, object uint64) bool {
	_, found := slices.BinarySearch(sorted, object)
	return found
}

// remove deletes an unreferenced object and reports whether that succeeded.
func (s *sweeper) remove(ctx context.Context, r *replica, key string) bool {
	switch err := r.jobs.call(func() error { return r.gate.Delete(ctx, key) }); {
	case errors.Is(err, deletion.ErrKept):
		return false
	case errors.Is(err, deletion.ErrNeeded):
		s.violations.Report(invariants.ObjectNeeded, "group", r.ID(), "object", key)
		fallthrough
	case err != nil:
		s.deletes.failed(ctx, "delete", err)
		return false
	}
	s.deletes.succeeded()
	s.puts.Resume() // the deletion freed space, so retry uploads
	r.puts.Resume()
	if id, ok := coldobject.ParseKey(key); ok {
		s.reader.forget(id)
	}
	return true
}

// fence turns the objects that this leader has uploaded but not committed into orphans, by ensuring
// that they can never be committed. It also schedules a scan for orphans, so that the sweeper
// deletes them.
//
// To do so, fence commits an empty flush with a new object number. The group's state accepts
// objects only in increasing order of their numbers. So from then on it rejects the commit of any
// object that was numbered earlier.
//
// Without fence, an object whose commit failed would be deleted late:
//   - The leader could not rule out a delayed commit, so the object would stay until the next term.
//   - If the nodes keep objects on their own disks, a follower's copy would stay until the group's
//     next flush. A follower deletes an unknown object only after the state has accepted that
//     object number or a higher one.
//
// The caller must hold r.storing.
func (r *replica) fence(ctx context.Context) error {
	object := r.NextObject()
	if err := r.Commit(ctx, stream.Flush{Object: object}); err != nil {
		return err
	}
	r.sweep.fenced, r.sweep.scanned = object, false
	return r.Sweep(ctx, []uint64{object})
}

// isOrphan reports whether an object is an orphan: the group's state neither references it nor
// lists it as garbage, and no proposal can still add it.
func (r *replica) isOrphan(object uint64) bool {
	// The state knows an object if it references the object or lists it as garbage. Refers must be
	// called before Garbage, because an object can turn from referenced into garbage between the
	// calls, but never back. In the other order, both calls could miss such an object.
	return r.Abandoned(object) || object < r.sweep.fenced && !r.Refers(object) && !slices.Contains(r.Garbage(), object)
}
