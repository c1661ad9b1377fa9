package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// The limits of a Schedule.
const (
	MinInterval = time.Minute
	MaxKeep     = 1000
)

const (
	scheduledPrefix = "scheduled-"

	firstPoll   = 250 * time.Millisecond // after the record has changed
	stepTimeout = 5 * time.Minute
)

var errDamageListed = errors.New("no scheduled backup is deleted while objects are missing or damaged: " +
	"run ursula ctl cold repair, and if it reports only backups as lost, delete those")

// Schedule says how often backups are created, and how many are kept.
type Schedule struct {
	Interval time.Duration
	Keep     int
}

// grace is how late a backup may be, and how far a time in the record may be in the future.
func (s Schedule) grace() time.Duration { return min(max(s.Interval/2, time.Minute), 2*time.Hour) }

// MaxAge is the age of the newest backup from which the next one is overdue.
func (s Schedule) MaxAge() time.Duration {
	return s.Interval + min(s.grace(), math.MaxInt64-s.Interval)
}

// maxDelay is how late a backup may begin without postponing the following ones.
func (s Schedule) maxDelay() time.Duration { return 2 * s.tick() }

// minUptime is the least uptime between two regular backups.
func (s Schedule) minUptime() time.Duration { return s.Interval / 4 }

// tick is the time between chores that cost a write or reads of the store.
func (s Schedule) tick() time.Duration { return min(s.Interval/16, time.Hour) }

// Scheduler creates backups on a schedule, and deletes those that it has created once newer ones
// replace them. Every node with a schedule runs one and follows the record, so that it can report
// an overdue backup under any leader. Only the leader of group 0 acts. It records each backup by
// compare-and-set before it creates it, so a successor or a former leader continues the same one.
//
// core/cold/DESIGN.md has the reasons for its rules.
type Scheduler struct {
	Schedule
	Manager *Manager
	Leads   func() bool      // reports whether this node leads group 0
	Now     func() time.Time // the wall clock, which may jump
	Log     *slog.Logger

	// Self is this node's id. Members returns all members of its cluster, or none while they are
	// unknown, and must not block. Members is nil on a standalone node.
	Self    string
	Members func() []Member
	// Suspected reports whether some node has damage that its auditor has yet to list or clear.
	// Report tells this node's auditor of damage. Both must not block, and may be nil.
	Suspected func() bool
	Report    func(cold.Damage)
	// Record adds proven damage to the list. It may be nil, and so may Pacer.
	Record func(context.Context, []cold.DamageNote) error
	Pacer  *pacer.Pacer

	// Only Run uses these.
	inspection inspection // the last one
	obstacles  []string   // keys of the objects that hold up rotation; see noteObstacle

	verifications map[handover]*verification // only Run uses the map
	verifying     chan struct{}              // semaphore for their attempts

	// These are readings of the monotonic clock, and only Run uses them.
	awaitsReports time.Time // until when; see firstReportsWithin
	counted       time.Time // up to when record.Uptime includes this leader's time
	pruned        time.Time // the last attempt to delete backups
	finished      time.Time // when this leader last finished an attempt
	suspicion     time.Time // since when Suspected has been true; zero if it is not
	began         observed  // record.Began

	mu      sync.Mutex
	started time.Time // when Run began
	newest  observed  // when the newest intact backup was requested
	absent  []Member  // see Absent
}

// observed is a time in the record, and the monotonic time at which this node first read it.
type observed struct {
	unix  int64
	since time.Time
}

func (o *observed) set(unix int64) {
	if o.unix != unix || o.since.IsZero() {
		*o = observed{unix, time.Now()}
	}
}

// elapsed reports whether a time is at least d old by either clock. It is also true for a time in
// the future, whose age is unknown.
func (s *Scheduler) elapsed(o observed, d time.Duration) bool {
	age := s.Now().Sub(time.Unix(o.unix, 0))
	return o.unix == 0 || age >= d || age < -s.grace() || time.Since(o.since) >= d
}

// Run follows the schedule until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	s.mu.Lock()
	s.started, s.counted = time.Now(), time.Now()
	s.mu.Unlock()
	s.verifications, s.verifying = make(map[handover]*verification), make(chan struct{}, 1)
	defer s.keepVerifications(nil)
	polls := backoff.Backoff{First: firstPoll, Longest: min(s.tick(), time.Minute)}
	var version uint64
	var warned time.Time
	for backoff.Sleep(ctx, polls.Next()) == nil {
		stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		r, err := s.load(stepCtx)
		changed := false
		if err == nil {
			changed, version = r.version != version, r.version
			var stored bool
			stored, err = s.follow(stepCtx, r)
			changed = changed || stored
		}
		if !s.Leads() {
			s.counted, err = time.Now(), nil
		}
		cancel()
		if changed {
			polls.Reset()
		}
		if err != nil && ctx.Err() == nil && time.Since(warned) >= s.tick() {
			warned = time.Now()
			s.Log.Warn("scheduled backups are held up", "err", err)
		}
	}
}

// load reads the record.
func (s *Scheduler) load(ctx context.Context) (*record, error) {
	entry, err := s.readEntry(ctx, scheduleKey)
	r := new(record)
	if err == nil && entry.Version != 0 {
		r, err = decodeRecord(entry.Value, entry.Version)
	}
	if err != nil {
		return nil, err
	}
	s.began.set(r.Began)
	return r, nil
}

// readEntry reads a metadata entry of firstGroup, linearizably. An absent one has the version 0.
func (s *Scheduler) readEntry(ctx context.Context, key string) (forward.Entry, error) {
	entries, err := s.Manager.Groups.Metadata(ctx, firstGroup, key)
	if err != nil || len(entries) == 0 || entries[0].Key != key {
		return forward.Entry{}, err
	}
	return entries[0], nil
}

// writeEntry stores a metadata entry of firstGroup as JSON, if it still has the given version.
func (s *Scheduler) writeEntry(ctx context.Context, key string, version uint64, value any) error {
	encoded, err := json.Marshal(value)
	if err != nil {
		return err
	}
	batch := &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: key, Version: version}},
		Sets:   []stream.MetadataSet{{Key: key, Value: encoded}},
	}
	return s.Manager.Groups.Commit(ctx, firstGroup, &stream.Command{Op: stream.OpMetadata, Metadata: batch})
}

// follow does the chores of every node, and on the leader also the next step.
func (s *Scheduler) follow(ctx context.Context, r *record) (stored bool, _ error) {
	inspecting, cancel := context.WithTimeout(ctx, inspectTimeout)
	s.inspect(inspecting, r)
	cancel()
	schedules, err := s.shareSchedules(ctx)
	s.noteSuspects()
	if !s.Leads() {
		s.obstacles = nil
		s.keepVerifications(nil)
		return false, nil
	}
	s.noteVerified()
	stored, failed := s.step(ctx, r, schedules, err == nil && !s.awaitsAuditors())
	if errors.Is(err, errMembersUnknown) || errors.Is(err, stream.ErrMetadataConflict) {
		err = nil // both are usual at a start
	}
	return stored, errors.Join(err, failed)
}

// step does what the record calls for, and stores the record if that has changed it. What follows
// from a change is left to the next step, so that it happens only if the change was committed.
func (s *Scheduler) step(ctx context.Context, r *record, schedules retention, mayDelete bool) (stored bool, _ error) {
	now := time.Now()
	uncounted := now.Sub(s.counted)
	// Uptime alone is stored only while a decision depends on it, so an idle group 0 stays idle.
	count := uncounted >= s.tick() && (r.pending() != nil || r.tooSoon(s.Schedule))
	r.Uptime += uncounted
	var changed bool
	var err error
	if r.pending() != nil {
		changed, err = s.advance(ctx, r)
	} else {
		changed, err = s.begin(ctx, r, schedules)
	}
	if !changed && mayDelete && time.Since(s.pruned) >= s.tick() {
		var failed error
		changed, failed = s.prune(ctx, r, schedules)
		err = errors.Join(err, failed)
	}
	if !changed && !count {
		return false, err
	}
	s.counted = now // also if the outcome is unknown: time must not count twice
	r.Format = recordFormat
	failed := s.writeEntry(ctx, scheduleKey, r.version, r)
	return failed == nil, errors.Join(err, failed)
}

// begin adds an attempt to the record if one is due.
func (s *Scheduler) begin(ctx context.Context, r *record, schedules retention) (changed bool, _ error) {
	if !s.elapsed(s.began, s.Interval) {
		if !r.Retry || !s.elapsed(s.began, min(s.Interval/4, time.Hour)) {
			return false, nil
		}
		// An early retry would fail again, and could not be deleted.
		if err := s.checkNoDamage(ctx); err != nil {
			return false, err
		}
	}
	if schedules.full(r.Backups) {
		return false, fmt.Errorf("no backup is created while %d scheduled ones exist", len(r.Backups))
	}
	now := s.Now()
	due := time.Unix(r.Began, 0).Add(s.Interval)
	if late := now.Sub(due); late < 0 || late > s.maxDelay() {
		due = now // otherwise the delays of polls would add up
	}
	if due.Unix() == r.Began {
		due = due.Add(time.Second) // only a change restarts the monotonic measurement
	}
	stamp := now.UTC().Format(manifest.RequestTime)
	r.Began, r.Retry = due.Unix(), false
	r.Backups = append(r.Backups, attempt{
		Name: scheduledPrefix + stamp, Request: NewRequest(now),
		State:  stateRequested,
		Uptime: r.Uptime,
		Extra:  r.tooSoon(s.Schedule),
	})
	return true, nil
}

// advance takes the next step of the unfinished attempt. A stalled one stays: whatever holds it up
// would also hold up another.
func (s *Scheduler) advance(ctx context.Context, r *record) (changed bool, _ error) {
	a := r.pending()
	if a.State == stateRequested {
		err := s.Manager.CreateBackup(ctx, a.Name, a.Request)
		if err != nil && !errors.Is(err, manifest.ErrBackupExists) && !errors.Is(err, manifest.ErrNoBackup) {
			return false, fmt.Errorf("create %s: %w", a.Name, err)
		}
		a.State = stateWriting
		return true, nil
	}
	all, err := s.Manager.Backups(ctx)
	if err != nil {
		return false, err
	}
	switch status, exists := find(all, a.BackupID); {
	case !exists || status.Deleted || a.State == stateAbandoned:
		return s.discard(ctx, r, all)
	case status.Complete() || status.Damaged():
		return s.finish(ctx, r, status)
	}
	return false, nil
}

// discard finishes the deletion of the unfinished attempt, which an operator or a leader of release
// 0.9 has begun.
func (s *Scheduler) discard(ctx context.Context, r *record, all []Status) (changed bool, err error) {
	a := r.pending()
	id := a.BackupID
	if _, exists := find(all, id); exists {
		err = s.remove(ctx, all, id)
	}
	switch {
	case errors.Is(err, errDamageListed):
		a.State = stateDamaged // prune deletes it later, and it holds up no other backup
	case err != nil:
		return false, err
	default:
		r.forget(id)
	}
	r.Retry = true
	s.Log.Warn("a scheduled backup was not completed, and will be retried", "backup", id.Name)
	return true, nil
}

// finish records the outcome of the unfinished attempt, whose parts are all written. record.Began
// stays, so if the attempt has taken an interval, the next one is due at once.
func (s *Scheduler) finish(ctx context.Context, r *record, status Status) (changed bool, _ error) {
	if status.Complete() {
		s.Manager.checkParts(ctx, &status, nil)
	}
	switch a := r.pending(); {
	case status.intact():
		a.State, r.Succeeded = stateComplete, a.Time().Unix()
		s.Log.Info("a scheduled backup is complete", "backup", a.Name)
	case !status.Complete():
		a.State, r.Retry = stateDamaged, true
		s.Log.Error("a scheduled backup is damaged, and will be retried", "backup", a.Name)
	case s.elapsed(s.began, s.Interval):
		// It must not hold up the next one. It replaces no backup until it is found intact.
		a.State = stateComplete
		s.Log.Error("a scheduled backup is written, but cannot be read", "backup", a.Name, "err", status.Unchecked)
	default:
		return false, fmt.Errorf("read backup %s: %s", a.Name, status.Unchecked)
	}
	s.pruned, s.finished = time.Time{}, time.Now()
	return true, nil
}

// prune deletes the backups that newer ones have replaced, and forgets those that others have
// deleted. A backup that cannot be read or deleted does not hold up the others.
func (s *Scheduler) prune(ctx context.Context, r *record, schedules retention) (changed bool, _ error) {
	mostReplaced := schedules.surplus(r.Backups, inState(r.Backups, stateComplete))
	if len(mostReplaced) == 0 && !schedules.full(r.Backups) {
		s.obstacles = nil
		s.keepVerifications(nil)
		return false, nil
	}
	s.pruned = time.Now()
	all, err := s.Manager.Backups(ctx)
	if err != nil {
		return false, err
	}
	before := len(r.Backups)
	r.Backups = slices.DeleteFunc(r.Backups, func(a attempt) bool {
		_, exists := find(all, a.BackupID)
		return a.finished() && !exists
	})
	if err := s.checkNoDamage(ctx); err != nil {
		return len(r.Backups) != before, err
	}
	intact, unread := s.intact(ctx, r, all)
	failure := s.removeSurplus(ctx, r, all, schedules.surplus(r.Backups, intact), intact)
	return len(r.Backups) != before, cmp.Or(failure, unread)
}

// intact returns the backups in the record whose parts the store has intact, oldest first. The
// error is about one that could not be read, and leaves the result valid.
func (s *Scheduler) intact(ctx context.Context, r *record, all []Status) (intact []attempt, unread error) {
	for _, a := range inState(r.Backups, stateComplete) {
		status, exists := find(all, a.BackupID)
		if !exists || !status.Complete() {
			continue
		}
		s.Manager.checkParts(ctx, &status, nil)
		if status.intact() {
			intact = append(intact, a)
		} else if status.Unchecked != "" {
			unread = fmt.Errorf("read backup %s: %s", a.Name, status.Unchecked)
		}
	}
	return intact, unread
}

// removeSurplus deletes those of the surplus backups that the newest intact one replaces (see
// successor), and whose handover is verified. The error is about the first that stays.
//
// It deletes each backup before it checks the next, because a step may have too little time to
// check them all.
func (s *Scheduler) removeSurplus(ctx context.Context, r *record, all []Status, surplus, intact []attempt) error {
	handovers := handoversOf(r.Backups, surplus, intact)
	s.keepVerifications(handovers)
	surplus = slices.DeleteFunc(surplus, func(a attempt) bool { return s.isVerifying(handovers[a.BackupID]) })
	var newest *successor // without an intact backup, the surplus is a damaged one that makes room
	if len(surplus) > 0 && len(intact) > 0 {
		var err error
		if newest, err = s.readSuccessor(ctx, intact[len(intact)-1].BackupID); err != nil {
			return err
		}
	}
	var failure error
	deadline := time.Now().Add(verifiedWithin)
	for _, a := range surplus {
		var err error
		if newest != nil {
			err = s.checkReplaced(ctx, a.BackupID, newest, handovers[a.BackupID], deadline)
		}
		if errors.Is(err, errVerifying) {
			continue
		}
		if err == nil {
			err = s.remove(ctx, all, a.BackupID)
		}
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		s.Log.Info("a scheduled backup is replaced by newer ones, and deleted", "backup", a.Name)
		r.forget(a.BackupID)
	}
	if newest != nil {
		s.obstacles = slices.DeleteFunc(s.obstacles, newest.clears)
	}
	return failure
}

// checkReplaced returns an error unless newest replaces an older backup, and its handover is
// verified. h is zero for a damaged attempt that no intact backup follows.
func (s *Scheduler) checkReplaced(
	ctx context.Context, older manifest.BackupID, newest *successor, h handover, deadline time.Time,
) error {
	if err := newest.checkReplaces(ctx, older); err != nil {
		s.noteObstacle(err)
		return fmt.Errorf("%s is not deleted, because an object of %s cannot be read: %w",
			older.Name, newest.id.Name, err)
	}
	replacements := []manifest.BackupID{newest.id}
	if h != (handover{}) {
		if err := s.checkVerified(ctx, h, deadline); err != nil {
			return fmt.Errorf("%s is not deleted, because %s is not verified: %w", older.Name, h.next.Name, err)
		}
		replacements = append(replacements, h.next)
	}
	// The reads may take minutes, in which a node may find damage, or an operator delete a newer
	// backup.
	if err := s.outwaitSuspects(ctx); err != nil {
		return err
	}
	return s.checkComplete(ctx, older, replacements...)
}

// checkComplete returns an error unless the backups that replace an older one are still complete.
func (s *Scheduler) checkComplete(ctx context.Context, older manifest.BackupID, replacements ...manifest.BackupID) error {
	all, err := s.Manager.Backups(ctx)
	if err != nil {
		return err
	}
	for _, id := range replacements {
		if status, exists := find(all, id); !exists || !status.Complete() {
			return fmt.Errorf("%s is not deleted, because %s is no longer complete", older.Name, id.Name)
		}
	}
	return nil
}

// remove deletes a backup, unless damage is listed. all has the backups that exist.
func (s *Scheduler) remove(ctx context.Context, all []Status, id manifest.BackupID) error {
	if slices.ContainsFunc(all, func(b Status) bool { return b.Name == id.Name && b.Request != id.Request }) {
		return fmt.Errorf("%s is not deleted, because another backup has the same name", id.Name)
	}
	if err := s.checkNoDamage(ctx); err != nil {
		return err
	}
	// checkReplaced has asked more of the newer backups than DeleteUnlessLastCopy would.
	if err := s.Manager.deleteIf(ctx, id.Name, s.Manager.CheckDeletion); err != nil && !errors.Is(err, manifest.ErrNoBackup) {
		return fmt.Errorf("delete %s: %w", id.Name, err)
	}
	return nil
}

func (s *Scheduler) checkNoDamage(ctx context.Context) error {
	damage, err := s.Manager.knownDamage(ctx)
	if err != nil {
		return fmt.Errorf("read the list of damage: %w", err)
	}
	if len(damage) > 0 {
		return errDamageListed
	}
	return nil
}

func find(all []Status, id manifest.BackupID) (Status, bool) {
	for _, s := range all {
		if s.Name == id.Name && s.Request == id.Request {
			return s, true
		}
	}
	return Status{}, false
}
