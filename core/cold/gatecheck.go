package cold

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/invariants"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

const (
	maxGateChecks = 4 // limit on concurrent gate checks

	// Findings allow deletions for half of the grace period, within these limits.
	minFindingsAge, maxFindingsAge = 20 * time.Second, 30 * time.Minute
)

// gateChecker schedules the gate checks that the groups' deletion gates depend on
// (deletion.GateChecker). They have their own slots, because compactions would delay them.
type gateChecker struct {
	options  *Options
	claim    *atomic.Pointer[claim]
	replicas *replicaSet
	log      *slog.Logger
	count    *FlushStats
	tables   *deletion.TableCache
	slots    *jobSlots
	turn     int // round-robin counter that selects the next group

	complete map[manifest.BackupID]bool // the backups in which some group has found all parts
}

// gateCheckState is the gateChecker's state for one group.
type gateCheckState struct {
	reader   deletion.GateChecker // belongs to the job while one is running
	running  bool
	begun    int      // number of gate checks started
	wanted   bool     // another gate check must begin
	deleting bool     // the next one must check the garbage, even if none is due by then
	saved    bool     // a checkpoint has saved the roots of all groups as a backup
	listed   []string // deletion.Request.Damaged of the last one that began
	pause    backoff.Cooldown
	err      error // error of the last attempt

	// The remaining fields describe the findings that the group's gate has.
	term    uint64 // 0 if there are none
	at      time.Time
	ended   int                          // the value of begun for the gate check that produced them
	backups map[manifest.BackupID]uint64 // see deletion.Request
	changed time.Time                    // when a gate check first had these backups
	damaged int64                        // Reader.Damaged
	awaited bool                         // objects were due, and the sweeper has had no turn since
}

// failure describes why the last gate check has failed, or returns "".
func (s *gateCheckState) failure() string {
	if s.err == nil {
		return ""
	}
	return "checking the store: " + s.err.Error()
}

// manifestOf returns the claimed store as package deletion sees it.
func manifestOf(o *Options, c *claim) deletion.Manifest {
	return deletion.Manifest{Objects: o.Store, Documents: c.roots, Identity: c.store, Groups: o.Groups()}
}

// refresh drops the findings of earlier terms, asks for gate checks after roots were saved, and
// sets the gauges.
func (in *gateChecker) refresh() {
	if in.options.Manifest == nil {
		return
	}
	saved := slices.ContainsFunc(in.replicas.all, func(r *replica) bool { return r.gateCheck.saved })
	for _, r := range in.replicas.all {
		s := &r.gateCheck
		s.wanted, s.saved = s.wanted || saved, false
		r.dropOutdatedFindings()
		if !s.running && !r.Leads() {
			s.reader = deletion.GateChecker{}
		}
	}
	in.measure()
}

// dropOutdatedFindings closes the group's gate if its findings are of an earlier term.
func (r *replica) dropOutdatedFindings() {
	if s := &r.gateCheck; s.term != 0 && s.term != r.Term() {
		s.term = 0
		r.gate.Update(deletion.Findings{})
	}
}

// startDue starts the gate checks that are due.
func (in *gateChecker) startDue(ctx context.Context) {
	for range in.replicas.all {
		if in.slots.full() {
			break
		}
		in.turn++
		r, now := in.replicas.all[in.turn%len(in.replicas.all)], time.Now()
		if due := in.due(r, now); !due.IsZero() && !now.Before(due) {
			r.gateCheck.running = true
			in.slots.start(func() {
				in.check(ctx, r)
				r.gateCheck.running = false
			})
		}
	}
}

// due returns the time of a group's next gate check, or the zero time.
func (in *gateChecker) due(r *replica, now time.Time) time.Time {
	s, m := &r.gateCheck, in.options.Manifest
	switch {
	case r.published == nil || r.published.term != r.Term() || s.running || s.pause.Paused(now):
		return time.Time{}
	case s.wanted || s.term == 0 || !maps.Equal(s.backups, boundsOf(r.Backups())):
		return now
	case len(s.backups) > 0 && !slices.Equal(s.listed, corruptKeys(r.Damage())):
		return now
	case len(r.gate.Findings().Missing) > 0:
		return s.at.Add(in.retry())
	case len(s.backups)+len(r.gate.Findings().Backups) > 0:
		pause := min(max(m.Grace, m.Interval), time.Hour)
		for id, to := range s.backups {
			if to != 0 && !in.complete[id] {
				// Other leaders may be writing their parts; the pauses double.
				pause = min(pause, max(s.at.Sub(s.changed), in.retry()))
			}
		}
		return s.at.Add(pause)
	}
	return s.at.Add(oneDay) // a versioned bucket may still have what is missing
}

// retry returns how long a hold or a veto lasts until it is checked again.
func (in *gateChecker) retry() time.Duration {
	return max(min(in.options.Manifest.Grace, in.options.Manifest.Interval), time.Second)
}

// nextDue returns when the next gate check can start, or the zero time.
func (in *gateChecker) nextDue(now time.Time) (next time.Time) {
	if !in.slots.full() {
		for _, r := range in.replicas.all {
			next = earlier(next, in.due(r, now))
		}
	}
	return next
}

// maxAge returns how long a group's findings allow deletions. They expire early once a read has met
// damage.
func (in *gateChecker) maxAge(r *replica) time.Duration {
	if r.gateCheck.damaged != in.options.Reader.Damaged() {
		return minFindingsAge
	}
	return min(max(in.options.Manifest.Grace/2, minFindingsAge), maxFindingsAge)
}

// cleared returns those keys that recent findings allow to delete, and asks for a gate check of
// the others.
func (in *gateChecker) cleared(r *replica, keys []string) []string {
	if in.options.Manifest == nil {
		return keys
	}
	s, due := &r.gateCheck, len(keys)
	stale := !s.awaited && time.Since(s.at) > in.maxAge(r)
	s.awaited = false
	keys = slices.DeleteFunc(keys, func(key string) bool { return stale || !r.gate.Clears(key) })
	if len(keys) < due && !s.running && r.gate.Hold() == 0 {
		s.wanted, s.deleting = true, true
	}
	return keys
}

// renew is called after deletions. It asks for the next gate check in time, so that they do not
// pause under load.
func (in *gateChecker) renew(r *replica) {
	if s := &r.gateCheck; in.options.Manifest != nil && !s.running && time.Since(s.at) > in.maxAge(r)/2 {
		s.wanted, s.deleting = true, true
	}
}

// boundsOf returns deletion.Request.Backups.
func boundsOf(notes []BackupNote) map[manifest.BackupID]uint64 {
	bounds := make(map[manifest.BackupID]uint64, len(notes))
	for _, n := range notes {
		bounds[n.BackupID] = n.To
		if n.Gone {
			bounds[n.BackupID] = 0
		}
	}
	return bounds
}

// deletingBounds returns deletion.Request.Deleting.
func deletingBounds(notes []BackupNote) map[manifest.BackupID]uint64 {
	bounds := make(map[manifest.BackupID]uint64)
	for _, n := range notes {
		if n.Gone {
			bounds[n.BackupID] = n.To
		}
	}
	return bounds
}

// onlyShared returns deletion.Request.Shared.
func onlyShared(state *stream.Snapshot) []uint64 {
	var used []uint64 // sorted
	state.EachObject(func(object uint64, _ stream.Live) { used = append(used, object) })
	return slices.DeleteFunc(state.Objects(), func(object uint64) bool { return hasObject(used, object) })
}

// check is the job that runs a group's gate check, and gives the findings to its gate.
func (in *gateChecker) check(ctx context.Context, r *replica) {
	if !r.inClaimedTerm() {
		return
	}
	s, p, notes, state := &r.gateCheck, r.published, r.Backups(), r.Freeze()
	request := deletion.Request{Group: r.ID(), Term: p.term, Objects: state.Objects(), Shared: onlyShared(state), Backups: boundsOf(notes)}
	state.Release()
	request.Deleting = deletingBounds(notes)
	request.Damaged = corruptKeys(r.Damage())
	s.listed = request.Damaged
	request.AcceptLoss = r.scrub != nil && r.scrub.accepting
	request.Tables, request.Complete = tablesOf(&p.root), make(map[deletion.Parts]bool)
	for _, other := range in.replicas.all {
		maps.Copy(request.Complete, other.gate.Findings().Complete)
	}
	began, damaged := time.Now(), in.options.Reader.Damaged()
	due := r.dueObjects(math.MaxInt)
	if len(due) > 0 || s.deleting {
		// One reading of the tables also serves the objects that will be due soon.
		request.Candidates = slices.Collect(maps.Keys(p.unneeded))
	}
	s.wanted, s.deleting = false, false
	s.begun++
	s.reader.Tables = in.tables
	var found deletion.Findings
	s.err = r.jobs.call(func() (err error) {
		found, err = s.reader.Check(ctx, manifestOf(in.options, in.claim.Load()), request)
		return err
	})
	if r.Term() != request.Term || ctx.Err() != nil {
		return
	}
	if s.err != nil {
		in.failed(r, s.err)
		return
	}
	bounds := boundsOf(r.Backups()) // a backup that was deleted meanwhile looks damaged
	maps.DeleteFunc(found.Backups, func(id manifest.BackupID, _ deletion.Backup) bool { return bounds[id] != request.Backups[id] })
	if !maps.Equal(s.backups, request.Backups) {
		s.changed = began
	}
	s.term, s.at, s.backups, s.damaged = request.Term, time.Now(), request.Backups, damaged
	s.awaited = len(due) > 0
	s.wanted = s.wanted || found.Unfinished
	in.update(r, found)
	// If the backups have changed, the next gate check follows at once.
	if maps.Equal(request.Backups, bounds) {
		in.postpone(p, found.Vetoes, due)
		in.adopt(ctx, r)
	}
	// A scrub that waits for this check must see the adopted backups.
	s.ended = s.begun
}

func (in *gateChecker) failed(r *replica, err error) {
	r.gateCheck.wanted = true
	first := r.gateCheck.pause.Fail(time.Now())
	if first {
		in.log.Warn("cannot check what the store needs; deletions wait", "group", r.ID(), "err", err)
	}
}

// update gives findings to the group's gate, and logs what is new.
func (in *gateChecker) update(r *replica, found deletion.Findings) {
	for id, b := range found.Backups {
		if b.Damaged && !r.gate.Findings().Backups[id].Damaged {
			in.log.Error("a backup is damaged", "backup", id.Name, "group", r.ID())
		}
	}
	held := r.gate.Hold() > 0
	r.gate.Update(found)
	in.report(r, found)
	if found.TableLost && r.gate.Hold() == 0 {
		if !r.rewriteTables {
			in.log.Warn("a checkpoint has lost a table; the next one writes all tables anew", "group", r.ID())
		}
		r.dropTables()
	}
	if !held && r.gate.Hold() > 0 {
		in.log.Error("the store lacks objects that a group needs; the group deletes nothing", "group", r.ID(),
			"objects", len(found.Missing), "first", found.Missing[0])
	} else if held && r.gate.Hold() == 0 {
		in.log.Info("a group lacks no more objects, and deletes again", "group", r.ID())
	}
}

// report passes findings on to the list of damage. It leaves out those for which the list has no
// room, because the auditor would confirm them again after each gate check.
func (in *gateChecker) report(r *replica, found deletion.Findings) {
	reader, notes := in.options.Reader, r.Damage()
	reader.report(found.Corrupt)
	if (DamageNote{}).Fits(len(notes), MaxDamageNotes) {
		reader.suspect(notes, found.Missing)
	}
	if (DamageNote{BackupOnly: true}).Fits(len(notes), MaxDamageNotes) {
		reader.suspect(notes, found.BackupsLack, found.BackupsCorrupt...)
	}
}

// postpone handles the vetoes against objects that have passed their grace periods and all pins.
func (in *gateChecker) postpone(p *published, vetoes map[string]deletion.Veto, due []string) {
	at := time.Now().Add(in.retry())
	for _, key := range due {
		v, vetoed := vetoes[key]
		if _, waiting := p.unneeded[key]; !vetoed || !waiting {
			continue
		}
		p.postpone(key, at, vetoCause(v))
		if v.Known {
			in.options.Violations.Report(invariants.ObjectNeeded, "group", v.Group, "object", key, "backup", v.Backup)
		}
	}
}

// adopt commits a BackupNote for each backup created by deletion.Manifest.SaveRoots. From then on
// it is like any other backup.
func (in *gateChecker) adopt(ctx context.Context, r *replica) {
	for id, b := range r.gate.Findings().Backups {
		if _, noted := r.gateCheck.backups[id]; noted || !adoptable(id, b) || r.backoff.unsettled {
			continue
		}
		if err := r.NoteBackup(ctx, BackupNote{BackupID: id, To: b.To}); err != nil {
			in.failed(r, err)
			return
		}
		if r.Term() != r.gateCheck.term {
			return
		}
	}
	r.gateCheck.pause.Succeed()
}

func adoptable(id manifest.BackupID, b deletion.Backup) bool {
	return deletion.IsSaved(id) && b.To != 0
}

// awaitsAdoption reports whether the last gate check has found a saved backup that has no note yet,
// or has left backups unread, which may include one.
func (r *replica) awaitsAdoption() bool {
	bounds := boundsOf(r.Backups())
	for id, b := range r.gate.Findings().Backups {
		if _, noted := bounds[id]; !noted && adoptable(id, b) {
			return true
		}
	}
	return r.gate.Findings().Unfinished
}

// measure sets the gauges. A backup counts as complete if it has all parts, and is undamaged in all
// groups that this node has checked.
func (in *gateChecker) measure() {
	var missing, groups int
	var newest int64
	whole, damaged := make(map[manifest.BackupID]int), make(map[manifest.BackupID]bool)
	automatic := make(map[manifest.BackupID]bool)
	in.complete = make(map[manifest.BackupID]bool)
	for _, r := range in.replicas.all {
		for parts, complete := range r.gate.Findings().Complete {
			in.complete[parts.Backup] = in.complete[parts.Backup] || complete
		}
		if r.gateCheck.term != 0 {
			missing, groups = missing+r.gate.Hold(), groups+1
		}
		for id, b := range r.gate.Findings().Backups {
			if deletion.IsAutomatic(id) {
				automatic[id] = true
			}
			if b.Damaged {
				damaged[id] = true
			} else if r.gateCheck.backups[id] != 0 && !deletion.IsSaved(id) {
				whole[id]++
			}
		}
	}
	for id, n := range whole {
		if n == groups && in.complete[id] {
			newest = max(newest, id.Time().Unix())
		}
	}
	in.count.Missing.Store(int64(missing))
	in.count.DamagedBackups.Store(int64(len(damaged)))
	in.count.AutomaticBackups.Store(int64(len(automatic)))
	in.count.NewestBackup.Store(newest)
}
