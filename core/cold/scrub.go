package cold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// scrubPause is how long a scrub waits before it tries an unfinished step again. It is also the
// grace period of unreferenced objects during a scrub (see shortenGrace).
const scrubPause = time.Second

// scrubber runs the scrubs of the groups that this node leads. It does little work itself: it makes
// checkpoints, compactions and deletions due early, and waits for them.
type scrubber struct {
	store       objstore.Store
	requests    *scrubRequests
	replicas    *replicaSet
	uploads     *uploader
	checkpoints *checkpointer // nil without a manifest
	backups     *backupLoader
	slots       *jobSlots // shared with the compactor and the backupLoader
	// digests is Options.ScrubDigests.
	digests func(ctx context.Context, group uint32, left func(stream.Name)) error
	reclaim func(context.Context)
}

// scrub holds the progress of one group's scrub, which runs on the group's leader. A scrub removes
// deleted bytes from the object store at once.
//
// Several background jobs are needed to remove such bytes: checkpoints, the search for stale
// objects, compaction, and the deletion of objects. On their normal schedule they would take days,
// so a scrub triggers them immediately.
type scrub struct {
	report    ScrubReport
	term      uint64
	published *published // nil without a manifest
	step      scrubStep  // the next step; nil after the last
	retryAt   time.Time
	unneeded  []string // keys of the objects whose deletion the scrub waits for

	gateChecks int // gateCheckState.begun at the scrub's last checkpoint
	// accepting means that the scrub is about to accept the losses that a gate check finds.
	accepting                   bool
	graceEnded                  bool // shortenGrace is done
	awaited                     bool // a command still polls; see scrubLease
	digestsScrubbed, tablesRead bool // the jobs of scrubDigests and findBackupsByTables are done
}

// freesDeletedBackups reports whether a backup that is deleted now gets no grace period. A scrub
// that cannot delete some object outlives its command, and must not affect all later backups.
func (s *scrub) freesDeletedBackups() bool { return s != nil && s.graceEnded && s.awaited }

// scrubStep runs one step of a scrub. If the step is complete, ok is true, and next is the
// following step, or nil after the last one. If ok is false, the same step is run again later.
type scrubStep func(ctx context.Context, r *replica) (next scrubStep, ok bool)

// scrub advances the scrubs of all groups as far as possible without waiting.
func (sc *scrubber) scrub(ctx context.Context) {
	ticket, missed := sc.requests.wanted(time.Now())
	for _, r := range sc.replicas.all {
		if missed != (outage{}) {
			r.scanMissed(missed)
		}
		if s := r.scrub; s != nil && (s.term != r.Term() || s.published != r.published) {
			r.scrub = nil // the scrub restarts, here or on the next leader
		}
		if r.scrub == nil && r.scrubbed < ticket && r.Leads() && (sc.checkpoints == nil || r.published != nil) {
			r.scrub = &scrub{report: ScrubReport{Group: r.ID(), ticket: ticket}, term: r.Term(), published: r.published, step: sc.scrubDigests}
		}
		if r.scrub != nil && ctx.Err() == nil {
			r.scrub.awaited = ticket != 0
			sc.advanceScrub(ctx, r)
		}
	}
}

func (sc *scrubber) advanceScrub(ctx context.Context, r *replica) {
	s := r.scrub
	for s.step != nil && s.published == r.published && !time.Now().Before(s.retryAt) {
		next, ok := s.step(ctx, r)
		if !ok {
			break
		}
		s.step, s.report.Waiting = next, ""
		sc.reclaim(ctx) // appends may have filled memory during the step
	}
	if s.step == nil {
		r.scrub, r.scrubbed, s.report.Done = nil, s.report.ticket, true
	}
	sc.requests.note(s.report)
}

// nextDue returns when to poll the running scrubs again, or the zero time if there are none.
func (sc *scrubber) nextDue(now time.Time) time.Time {
	if slices.ContainsFunc(sc.replicas.all, func(r *replica) bool { return r.scrub != nil }) {
		return now.Add(scrubPause)
	}
	return time.Time{}
}

// wait is for a step that cannot finish yet, which ends with "return s.wait(what)". It records in
// the scrub's report what the step is waiting for. Its results tell the scrubber to run the same
// step again later.
func (s *scrub) wait(what string) (scrubStep, bool) {
	s.report.Waiting = what
	return nil, false
}

// fail is like wait, for a step that has failed. The report shows the error as the reason for
// waiting, and the step is not run again until scrubPause has passed.
func (s *scrub) fail(err error) (scrubStep, bool) {
	s.retryAt = time.Now().Add(scrubPause)
	return s.wait(err.Error())
}

// busy returns the reason why the group cannot upload and commit a cold object now, as text for the
// scrub's report. It returns "" if the group can.
func (sc *scrubber) busy(r *replica) string {
	switch now := time.Now(); {
	case sc.uploads.putsBlocked(r, now):
		return "the store is failing"
	case r.backoff.Closed(now):
		return "the group is not accepting proposals"
	}
	return ""
}

// beginScrub is the scrub step that follows scrubDigests. It writes a checkpoint with all stream
// entries in one new table, because the tables of earlier checkpoints may still have the entries of
// deleted streams. It also schedules a search for deleted bytes in all of the group's objects.
func (sc *scrubber) beginScrub(_ context.Context, r *replica) (scrubStep, bool) {
	if why := sc.busy(r); why != "" {
		return r.scrub.wait(why)
	}
	// The checkpoint and the search leave the bytes of retained streams. So the report must list
	// those streams first: a later list would miss one whose last fork or grace period has ended in
	// between.
	state := r.Freeze()
	err := r.scrub.report.describeStreams(state)
	state.Release()
	if err != nil {
		return r.scrub.fail(err)
	}
	return sc.awaitCheckpoint(r, true, func(context.Context, *replica) (scrubStep, bool) {
		r.scanAll()
		return sc.awaitCopies, true
	}), true
}

// awaitCheckpoint returns a step that makes a checkpoint due, with all entries if full is set. It
// goes on to next when such a checkpoint has begun after this call, and succeeded.
func (sc *scrubber) awaitCheckpoint(r *replica, full bool, next scrubStep) scrubStep {
	if sc.checkpoints == nil {
		return next
	}
	p, before := r.published, r.published.begun
	return func(context.Context, *replica) (scrubStep, bool) {
		if p.doneFull > before || !full && p.done > before {
			return next, true
		}
		r.rewriteTables = r.rewriteTables || full
		if r.publishing == nil && !(full && p.postponed) {
			due := time.Now()
			if p.begun > before {
				due = due.Add(scrubPause)
			}
			p.due, p.periodic = earlier(p.due, due), false
		}
		if p.begun > before && p.done < p.begun && r.publishing == nil {
			return r.scrub.wait(cmp.Or(sc.busy(r), "the checkpoint was not written; see the node's log"))
		}
		return r.scrub.wait(cmp.Or(sc.busy(r), "writing a checkpoint"))
	}
}

// awaitCopies is the scrub step that waits for compaction to empty the stale objects, which hold
// deleted bytes. An object is empty once its live bytes have been copied to a new one. An
// unreadable object cannot be copied, so the step does not wait for it. It is listed in
// ScrubReport.Damaged instead.
func (sc *scrubber) awaitCopies(_ context.Context, r *replica) (scrubStep, bool) {
	if r.compaction.erasureScan.all || !r.compaction.erasureScan.clean {
		if soon := time.Now().Add(scrubPause); r.compaction.due.After(soon) {
			r.compaction.due = soon
		}
		return r.scrub.wait("copying live bytes out of objects that have deleted ones")
	}
	return sc.releaseCopied, true
}

// releaseCopied is the scrub step that prepares the deletion of the stale objects, after compaction
// has copied their live bytes elsewhere. The latest checkpoint still references those objects,
// which blocks their deletion. So this step writes a new checkpoint. It also schedules a scan for
// orphans (uploads that were never committed).
func (sc *scrubber) releaseCopied(_ context.Context, r *replica) (scrubStep, bool) {
	if why := sc.busy(r); why != "" {
		return r.scrub.wait(why)
	}
	// Fill in the report before the checkpoint is written, because a group split from this one may
	// drop its reference to an object at any time. If it does so before the report, the checkpoint
	// lists the object as garbage. Otherwise the report counts the reference. In the opposite
	// order, both could miss the object.
	state := r.Freeze()
	r.scrub.report.describeObjects(state, r.compaction.erasureScan.marks.Unreadable)
	state.Release()
	return sc.awaitCheckpoint(r, false, func(context.Context, *replica) (scrubStep, bool) {
		r.sweep.requestScan()
		r.gateCheck.wanted, r.scrub.gateChecks = true, r.gateCheck.begun
		r.descendants.at = time.Time{} // the scrub must know all damage that was listed before it
		return sc.shortenGrace, true
	}), true
}

// shortenGrace is the scrub step that shortens the grace period of all unreferenced objects, so
// that they may be deleted one second (scrubPause) from now. It first waits until the sweeper has
// scanned the store, so that orphans are included.
func (sc *scrubber) shortenGrace(ctx context.Context, r *replica) (scrubStep, bool) {
	s, soon := r.scrub, time.Now().Add(scrubPause)
	s.accepting = sc.requests.acceptsLoss(s.report.ticket)
	if !r.sweep.scanned {
		return s.wait(cmp.Or(r.descendants.failure(), "listing the store"))
	}
	if s.accepting {
		if !r.knowsDamage(ctx, time.Now()) {
			return s.wait(cmp.Or(r.descendants.failure(), "asking split-off groups for their damage"))
		}
		r.acceptDamage()
	}
	r.protection.kept = nil // the sweeper checks them again
	if sc.checkpoints == nil {
		for _, object := range r.Garbage() {
			s.unneeded = append(s.unneeded, coldobject.Of(r.ID(), object).Key())
			r.sweep.moved[object] = soon
		}
		return sc.awaitDeletions, true
	}
	if r.gateCheck.ended <= s.gateChecks {
		return s.wait(cmp.Or(r.gateCheck.failure(), "checking the store"))
	}
	if s.accepting && r.gate.Hold() > 0 {
		r.log.Warn("an operator accepts the loss of objects; the group deletes again", "group", r.ID(), "objects", r.gate.Hold())
		r.gate.AcceptLoss()
	}
	s.accepting, s.graceEnded = false, true
	p, pins := r.published, r.pinned()
	pins.expire(time.Now(), true)
	s.unneeded = slices.Collect(maps.Keys(pins.kept))
	for key, object := range p.unneeded {
		s.unneeded = append(s.unneeded, key)
		p.reschedule(key, earlier(object.deleteAt, soon))
	}
	for _, pin := range pins.all {
		pin.readAt, pin.err = soon, nil
	}
	return sc.awaitDeletions, true
}

// awaitDeletions is the scrub step that waits until the sweeper has deleted the objects in
// r.scrub.unneeded, which no stream references any more. Objects that a backup still needs cannot
// be deleted, so the step does not wait for those.
func (sc *scrubber) awaitDeletions(_ context.Context, r *replica) (scrubStep, bool) {
	deleting := cmp.Or(r.descendants.failure(), "deleting objects")
	s, garbage := r.scrub, make(map[string]bool)
	for _, object := range r.Garbage() {
		garbage[coldobject.Of(r.ID(), object).Key()] = true
	}
	if damaged := r.damaged(); len(damaged) > 0 && slices.ContainsFunc(s.unneeded, func(key string) bool { return r.protection.kept[key] }) {
		s.report.describeHold(damaged)
		s.unneeded = slices.DeleteFunc(s.unneeded, func(key string) bool { return r.protection.kept[key] })
	}
	if sc.checkpoints == nil {
		if slices.ContainsFunc(s.unneeded, func(key string) bool { return garbage[key] }) {
			return s.wait(deleting)
		}
		return nil, true
	}
	if r.gate.Hold() > 0 {
		s.report.describeHold(r.gate.Findings().Missing)
		return nil, true
	}
	p := r.published
	r.dueObjects(maxGarbage) // brings p.pins up to date
	if pin := r.nextUnread(); pin != nil && pin.err == nil {
		if soon := time.Now().Add(scrubPause); pin.readAt.After(soon) {
			pin.readAt = soon
		}
		return s.wait("reading a backup")
	}
	s.unneeded = slices.DeleteFunc(s.unneeded, func(key string) bool {
		_, left := p.unneeded[key]
		return !left && !p.pins.keeps(key) && !garbage[key]
	})
	why, backups := "", make(map[string]bool)
	for _, key := range s.unneeded {
		switch veto, vetoed := r.gate.Findings().Vetoes[key]; {
		case p.pins.keeps(key):
			continue
		case veto.Backup != "" && p.pins.keeperOf(key, p.unneeded[key].requested) == nil:
			backups[veto.Backup] = true
			continue
		case veto.Missing != "":
			s.report.describeHold([]string{veto.Missing})
			return nil, true
		case vetoed && veto.Backup == "":
			why = fmt.Sprintf("the checkpoint of group %d needs deleted objects, or cannot be read", veto.Group)
		}
		why = cmp.Or(why, deleting)
		// A failed Sweep begins another grace period.
		soon := time.Now().Add(scrubPause)
		p.release(key, soon)
		p.reschedule(key, earlier(p.unneeded[key].deleteAt, soon))
	}
	// The next steps know backups by their notes. Deletions do not wait for a note, because a full
	// disk refuses it.
	if r.awaitsAdoption() {
		why = cmp.Or(why, "finding and recording saved backups")
		if c := &r.gateCheck; !c.running && time.Since(c.at) >= scrubPause {
			c.wanted = true
		}
	}
	if why != "" {
		return s.wait(cmp.Or(r.gateCheck.failure(), why))
	}
	s.report.Backups = slices.Sorted(maps.Keys(backups))
	return sc.findBackupsByObjects, true
}

// findBackupsByObjects is the scrub step that reports which backups keep deleted stream bytes in
// the store. Some objects could not be deleted because backups need them. This step reads the list
// of stream ranges in each such object (coldobject.Index). If an object holds deleted stream bytes,
// the backups that need it are added to the scrub's report.
//
// This step looks only at stream data. The next one, findBackupsByTables, checks the backups'
// manifest tables.
func (sc *scrubber) findBackupsByObjects(ctx context.Context, r *replica) (scrubStep, bool) {
	s := r.scrub
	if len(s.unneeded) == 0 {
		return sc.findBackupsByTables, true
	}
	if sc.slots.full() {
		return s.wait("reading the objects of backups")
	}
	state, keys := r.Freeze(), s.unneeded[:min(len(s.unneeded), maxScanned)]
	sc.slots.start(func() {
		var stale []string
		err := r.jobs.call(func() (err error) {
			defer state.Release()
			stale, err = sc.withDeletedBytes(ctx, source{sc.store, r.ID()}, keys, state)
			return err
		})
		if err != nil {
			s.fail(err)
			return
		}
		s.unneeded = s.unneeded[len(keys):]
		if r.published != nil {
			s.report.addBackups(r.pinned(), stale)
		}
	})
	return s.wait("reading the objects of backups")
}

// withDeletedBytes selects from keys the objects that hold deleted or trimmed stream bytes,
// according to the given copy of the group's state. It also selects damaged and withheld objects,
// because their content is unknown.
func (sc *scrubber) withDeletedBytes(ctx context.Context, from source, keys []string, state *stream.Snapshot) (found []string, err error) {
	needs := &stream.Needs{Snapshot: state}
	for _, key := range keys {
		id, ok := coldobject.ParseKey(key)
		if !ok {
			continue // not a cold object's key: it holds metadata entries, and no stream bytes
		}
		index, err := from.index(objstore.ReadOnce(ctx), id.In(from.group), 0)
		sc.checkpoints.options.Reader.report(err)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
		case err != nil && !manifest.IsLost(err) && !objcheck.IsWithheld(err):
			return nil, err
		case err != nil || isStale(nil, index, needs, id.In(from.group), true):
			found = append(found, key)
		}
	}
	return found, state.Err()
}
