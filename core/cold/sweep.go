package cold

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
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
// never committed). It runs one job at a time.
type sweeper struct {
	store       objstore.Store
	manifest    *Manifest // nil if the store has no manifest
	reader      *Reader
	gateChecker *gateChecker
	replicas    *replicaSet
	scanEvery   time.Duration
	count       *FlushStats
	slots       *jobSlots
	turn        sweepTurn
	kick        func()

	violations *invariants.Violations
	now        func() time.Time                // see Options.Now
	warning    atomic.Pointer[deletionWarning] // nil without overdue objects

	// puts and deletes are the backoffs for failed uploads and failed deletions. They are separate
	// because deletions must continue when uploads fail on a full store.
	puts    *storeBackoff
	deletes storeBackoff
	scanAt  time.Time // time of the next scan for orphans
	// next is a round-robin counter, so that after a failure the next sweep begins with the next
	// group.
	next int
}

// sweepState is the sweeper's state for one group.
type sweepState struct {
	retired  *retired // only the sweeper's job changes it while that runs
	scanned  bool     // this leader has scanned for orphans
	scans    int      // number of scans by this leader
	requests int      // number of calls of requestScan
	fenced   uint64   // object number committed by the last call of replica.fence
	fencing  uint64   // object number of the fence that is under way, or 0; no object has it
	// moved holds the earliest deletion time of each object that compaction has emptied. It is used
	// only without a manifest.
	moved map[uint64]time.Time

	overdue overdueState
}

// requestScan asks for a scan for orphans that begins after this call.
func (s *sweepState) requestScan() {
	s.scanned = false
	s.requests++
}

// retired is a batch of garbage that has been selected for deletion. Reads that began before the
// selection may still use its objects, so the deletion waits until they have ended. The drained
// channel is closed then.
type retired struct {
	keys    []string // object keys
	drained <-chan struct{}
}

// startDue starts the sweeper's job if a group has work for it. The job begins with that group.
func (s *sweeper) startDue(ctx context.Context) {
	if s.slots.full() {
		return
	}
	if now := time.Now(); !now.Before(s.scanAt) {
		s.scanAt = now.Add(s.scanEvery)
		s.resetScans()
	}
	for range s.replicas.all {
		if s.deletes.Paused(time.Now()) {
			break
		}
		if r := s.replicas.all[s.next%len(s.replicas.all)]; s.maySweep(r) && (s.hasBatch(r) || s.needsScan(r)) {
			s.slots.start(func() { s.sweep(ctx) })
			return
		}
		s.next++
	}
	s.turn.end(s.measure())
}

// sweep is the sweeper's job. It deletes garbage and orphans in the groups that this node leads,
// until it has visited each of them, its turn is over, or a replica is added or removed.
func (s *sweeper) sweep(ctx context.Context) {
	s.turn.begin()
	all := s.replicas.all
	for range all {
		if ctx.Err() != nil || s.deletes.Paused(time.Now()) || !slices.Equal(all, s.replicas.all) {
			break
		}
		r := all[s.next%len(all)]
		s.next++
		unchanged := s.watch(r)
		collected := s.maySweep(r) && s.hasBatch(r) && s.collect(ctx, r, unchanged)
		scans := unchanged() && s.maySweep(r) && s.needsScan(r) // collect releases the lock
		if scans {
			s.scan(ctx, r, unchanged)
		}
		if (collected || scans) && !s.turn.proceed() {
			break
		}
	}
	s.turn.end(s.measure())
}

// maySweep reports whether this node may delete a group's objects now. It drops what a former
// leadership has left.
func (s *sweeper) maySweep(r *replica) bool {
	r.dropOutdatedFindings()
	if !r.Leads() {
		r.sweep.scanned, r.sweep.retired = false, nil
		return false
	}
	return !r.backoff.Closed(time.Now()) && s.leads(r)
}

// leads reports whether this node leads a group, in the term of its claim if there is a manifest.
func (s *sweeper) leads(r *replica) bool {
	return r.Leads() && (s.manifest == nil || r.inClaimedTerm())
}

// watch returns a function that reports whether the grounds for a group's deletions are the same as
// now: the leadership, the claim on the root, and the node's replicas, which decide whose damage is
// known (see replica.knowsDamage). All of these can change whenever the job releases the lock.
func (s *sweeper) watch(r *replica) (unchanged func() bool) {
	p, all := r.published, s.replicas.all
	return func() bool {
		return s.leads(r) && r.published == p && slices.Equal(all, s.replicas.all)
	}
}

// nextDue returns when the sweeper next has work: at the next scan for orphans, or when an
// unreferenced object's grace period ends, whichever is earlier. It returns the zero time while the
// sweeper's job runs.
func (s *sweeper) nextDue(now time.Time) time.Time {
	if s.slots.full() {
		return time.Time{}
	}
	next := s.scanAt
	for _, r := range s.replicas.all {
		if !r.canPublish(now) || r.sweep.retired != nil || s.deletes.Paused(now) || r.descendants.waiting(now) {
			continue
		}
		if i := &r.gateCheck; i.running || i.wanted || r.gate.Hold() > 0 {
			continue // the gateChecker wakes the flusher
		}
		for _, object := range r.published.unneeded {
			next = earlier(next, object.deleteAt)
		}
		next = earlier(next, r.published.pins.nextCheck(now))
	}
	return next
}

// needsScan reports whether a scan for orphans is due in a group for which maySweep holds.
func (s *sweeper) needsScan(r *replica) bool {
	if s.manifest != nil {
		return !r.sweep.scanned && r.published.current
	}
	// The scan could delete nothing without the descendants' answer.
	return !r.sweep.scanned && !r.descendants.waiting(time.Now())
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

// hasBatch selects a batch of garbage unless the group has one, and reports whether its deletion
// can begin. A batch waits for the reads that may still use it, and for the descendants' answer.
func (s *sweeper) hasBatch(r *replica) bool {
	if r.descendants.pause.Paused(time.Now()) {
		r.sweep.retired = nil // the findings that cleared the batch may expire meanwhile
		return false
	}
	if r.sweep.retired == nil && !s.retire(r) {
		return false
	}
	select {
	case <-r.sweep.retired.drained:
		return !r.descendants.asking
	default:
		return false
	}
}

// collect deletes the batch that hasBatch has reported, and reports whether it called the object
// store. If the turn ends first, a later call continues with the same batch.
//
// collect first deletes the objects from the store, and only then removes them from the group's
// garbage list. So after a crash, that list still has every object that remains to be deleted.
func (s *sweeper) collect(ctx context.Context, r *replica, unchanged func() bool) bool {
	if !r.knowsDamage(ctx, time.Now()) {
		return false
	}
	batch := r.sweep.retired
	r.sweep.retired = nil // after a failure or a change, the remaining objects are selected again
	var done []string
	for i, key := range batch.keys {
		kept := s.protects(ctx, r, key)
		if !unchanged() {
			break
		}
		if id, ok := coldobject.ParseKey(key); !kept && ok && id.Group != r.ID() {
			// Another group owns the object; s.forget only drops this group's reference to it.
			done = append(done, key)
			continue
		}
		if !kept {
			if !s.remove(ctx, r, key) {
				break
			}
			s.count.Deleted.Add(1)
			done = append(done, key)
		}
		if i+1 < len(batch.keys) && !s.turn.proceed() {
			r.sweep.retired = &retired{batch.keys[i+1:], batch.drained}
			break
		}
	}
	s.forget(ctx, r, done)
	s.gateChecker.renew(r)
	return true
}

// forget runs after objects have been deleted from the store. It proposes a command that removes
// them from the garbage list in the group's state.
func (s *sweeper) forget(ctx context.Context, r *replica, keys []string) {
	garbage, deleted := sortedGarbage(r), []uint64(nil)
	for _, key := range keys {
		if id, ok := coldobject.ParseKey(key); ok && hasObject(garbage, id.In(r.ID())) {
			deleted = append(deleted, id.In(r.ID()))
		}
	}
	if len(deleted) > 0 {
		if err := r.Sweep(ctx, deleted); err != nil {
			r.commitFailed(err)
		} else {
			r.backoff.Succeed()
		}
	}
	// This comes last, because a checkpoint or a scrub schedules whatever is still listed as
	// garbage.
	if p := r.published; p != nil {
		for _, key := range keys {
			delete(p.unneeded, key)
			p.pins.forget(key)
		}
	}
}

// retire selects the next batch of garbage to delete, stores it in r.sweep.retired, and reports
// whether there is one. Reads that are now in progress may still use these objects. So the batch
// must not be deleted until its drained channel is closed, which signals that those reads have
// ended.
func (s *sweeper) retire(r *replica) bool {
	keys := s.gateChecker.cleared(r, s.deletable(r))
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
		return slices.DeleteFunc(r.dueObjects(maxGarbage), func(key string) bool {
			id, ok := coldobject.ParseKey(key)
			return ok && r.Refers(id.In(r.ID()))
		})
	}
	now := time.Now()
	for _, object := range r.Garbage() {
		if len(keys) < maxGarbage && object != r.sweep.fencing && !now.Before(r.sweep.moved[object]) {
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
func (s *sweeper) scan(ctx context.Context, r *replica, unchanged func() bool) {
	requests, began := r.sweep.requests, time.Now()
	orphans, err := s.orphans(ctx, r)
	if err != nil {
		s.deletes.failed(ctx, "list", err)
		return
	}
	if !unchanged() {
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
		case i >= maxOrphans, !unchanged(), !s.remove(ctx, r, key):
			return
		default:
			s.count.Orphans.Add(1)
			if !s.turn.proceed() {
				return
			}
		}
	}
	if r.sweep.requests == requests { // the listing may be too old for a later request
		r.sweep.scanned = true
		r.sweep.scans++
	}
}

// orphans lists the group's objects in the store, and returns the keys of the orphans. The group's
// state does not know those objects, and no pending proposal can still add them.
func (s *sweeper) orphans(ctx context.Context, r *replica) (keys []string, err error) {
	prefixes := []string{coldobject.Prefix(r.ID())}
	if s.manifest != nil {
		prefixes = append(prefixes, coldobject.PrivatePrefix+coldobject.Prefix(r.ID()))
	}
	// Backups may keep a long list of garbage, which isOrphan would search for each of its objects.
	garbage, fenced := sortedGarbage(r), r.sweep.fenced
	// Appends must not fill memory during the hundred pages of a large group.
	s.turn.suspend()
	defer s.turn.resume()
	err = r.jobs.call(func() error {
		for _, prefix := range prefixes {
			for object, err := range s.store.List(ctx, prefix) {
				if err != nil {
					return err
				}
				if id, ok := coldobject.ParseAnyKey(object.Key); ok && !hasObject(garbage, id.Object) && r.isOrphan(id.Object, fenced) {
					invariants.Mark("cold: a scan finds an orphan")
					keys = append(keys, object.Key)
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
	gate := r.gate.Clone() // a gate check may end while the lock is released
	switch err := r.jobs.call(func() error { return gate.Delete(ctx, key) }); {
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
	r.sweep.fencing = object
	defer func() { r.sweep.fencing = 0 }()
	if err := r.Commit(ctx, stream.Flush{Object: object}); err != nil {
		return err
	}
	r.sweep.fenced = object
	r.sweep.requestScan()
	return r.Sweep(ctx, []uint64{object})
}

// isOrphan reports whether an object is an orphan: the group's state neither references it nor
// lists it as garbage, and no proposal can still add it. It needs no lock, so the caller passes a
// value of r.sweep.fenced.
func (r *replica) isOrphan(object, fenced uint64) bool {
	// The state knows an object if it references the object or lists it as garbage. Refers must be
	// called before Garbage, because an object can turn from referenced into garbage between the
	// calls, but never back. In the other order, both calls could miss such an object.
	return r.Abandoned(object) || object < fenced && !r.Refers(object) && !slices.Contains(r.Garbage(), object)
}
