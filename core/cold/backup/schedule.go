package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/manifest"
)

// The limits of a Schedule.
const (
	MinInterval = time.Minute
	MaxKeep     = 1000
)

const (
	scheduledPrefix = "scheduled-"

	// maxHeld is how many backups beyond Schedule.Keep may accumulate while none can be deleted.
	maxHeld = 100
	// abandonAfter is the uptime after which an incomplete backup is deleted, because a group that
	// has not written its part deletes no object.
	abandonAfter = 6 * time.Hour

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

	// These are readings of the monotonic clock, and only Run uses them.
	counted time.Time // up to when record.Uptime includes this leader's time
	pruned  time.Time // the last attempt to delete backups
	began   observed  // record.Began

	mu        sync.Mutex
	started   time.Time // when Run began
	succeeded observed  // record.Succeeded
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

// Overdue reports whether a backup is overdue or was never made. last is when the newest one was
// completed, or zero if none is known. It does not block.
func (s *Scheduler) Overdue() (overdue bool, last time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.succeeded.since.IsZero() { // the record has not been read
		return !s.started.IsZero() && time.Since(s.started) >= stepTimeout, last
	}
	if s.succeeded.unix != 0 {
		last = time.Unix(s.succeeded.unix, 0).UTC()
	}
	return s.elapsed(s.succeeded, s.Interval+s.grace()), last
}

// Run follows the schedule until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	s.mu.Lock()
	s.started, s.counted = time.Now(), time.Now()
	s.mu.Unlock()
	polls := backoff.Backoff{Schedule: backoff.Schedule{First: firstPoll, Longest: min(s.tick(), time.Minute)}}
	var version uint64
	var warned time.Time
	for backoff.Sleep(ctx, polls.Next()) == nil {
		stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		r, err := s.load(stepCtx)
		changed := false
		if err == nil {
			changed, version = r.version != version, r.version
		}
		if !s.Leads() {
			s.counted, err = time.Now(), nil
		} else if err == nil {
			var stored bool
			stored, err = s.step(stepCtx, r)
			changed = changed || stored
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

// load reads the record, linearizably.
func (s *Scheduler) load(ctx context.Context) (*record, error) {
	entries, err := s.Manager.Groups.Metadata(ctx, firstGroup, scheduleKey)
	r := new(record)
	if err == nil && len(entries) > 0 && entries[0].Key == scheduleKey {
		r, err = decodeRecord(entries[0].Value, entries[0].Version)
	}
	if err != nil {
		return nil, err
	}
	s.began.set(r.Began)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.succeeded.set(r.Succeeded)
	return r, nil
}

// step does what the record calls for, and stores the record if that has changed it. What follows
// from a change is left to the next step, so that it happens only if the change was committed.
func (s *Scheduler) step(ctx context.Context, r *record) (stored bool, _ error) {
	now := time.Now()
	uncounted := now.Sub(s.counted)
	// Uptime alone is stored only while a decision depends on it, so an idle group 0 stays idle.
	count := uncounted >= s.tick() && (r.pending() != nil || r.tooSoon(s.Interval))
	r.Uptime += uncounted
	var changed bool
	var err error
	if r.pending() != nil {
		changed, err = s.advance(ctx, r)
	} else {
		changed, err = s.begin(ctx, r)
	}
	if !changed && time.Since(s.pruned) >= s.tick() {
		var failed error
		changed, failed = s.prune(ctx, r)
		err = errors.Join(err, failed)
	}
	if !changed && !count {
		return false, err
	}
	s.counted = now // also if the outcome is unknown: time must not count twice
	c, failed := r.command()
	if failed == nil {
		failed = s.Manager.Groups.Commit(ctx, firstGroup, c)
	}
	return failed == nil, errors.Join(err, failed)
}

// begin adds an attempt to the record if one is due.
func (s *Scheduler) begin(ctx context.Context, r *record) (changed bool, _ error) {
	if !s.elapsed(s.began, s.Interval) {
		if !r.Retry || !s.elapsed(s.began, min(s.Interval/4, time.Hour)) {
			return false, nil
		}
		// An early retry would fail again, and could not be deleted.
		if err := s.checkNoDamage(ctx); err != nil {
			return false, err
		}
	}
	if len(r.Backups) >= s.Keep+maxHeld {
		return false, fmt.Errorf("no backup is created while %d scheduled ones exist", len(r.Backups))
	}
	now := s.Now()
	due := time.Unix(r.Began, 0).Add(s.Interval)
	if late := now.Sub(due); late < 0 || late > 2*s.tick() {
		due = now // otherwise the delays of polls would add up
	}
	if due.Unix() == r.Began {
		due = due.Add(time.Second) // only a change restarts the monotonic measurement
	}
	stamp := now.UTC().Format(manifest.RequestTime)
	r.Began, r.Retry = due.Unix(), false
	r.Backups = append(r.Backups, attempt{
		BackupID: manifest.BackupID{Name: scheduledPrefix + stamp, Request: NewRequest(now)},
		State:    stateRequested,
		Uptime:   r.Uptime,
		Extra:    r.tooSoon(s.Interval),
	})
	return true, nil
}

// advance takes the next step of the unfinished attempt.
func (s *Scheduler) advance(ctx context.Context, r *record) (changed bool, _ error) {
	a := r.pending()
	stalled := r.Uptime-a.Uptime >= abandonAfter
	if a.State == stateRequested {
		if !stalled {
			err := s.Manager.CreateBackup(ctx, a.Name, a.Request)
			if err != nil && !errors.Is(err, manifest.ErrBackupExists) && !errors.Is(err, manifest.ErrNoBackup) {
				return false, fmt.Errorf("create %s: %w", a.Name, err)
			}
		}
		a.State = stateWriting
		return true, nil
	}
	all, err := s.Manager.Backups(ctx)
	if err != nil {
		return false, err
	}
	switch status, exists := find(all, a.BackupID); {
	case !exists:
		s.Log.Warn("a scheduled backup was not completed, and will be retried", "backup", a.Name)
		r.Backups, r.Retry = r.Backups[:len(r.Backups)-1], true
		return true, nil
	case status.Complete() || status.Damaged():
		restorable, err := s.restorable(ctx, status)
		if err != nil {
			return false, err
		}
		s.finish(r, restorable && a.State != stateAbandoned)
		return true, nil
	case a.State == stateAbandoned || status.Deleted:
		// It stays pending until its last note is gone, so that attempts do not pile up.
		return false, s.remove(ctx, all, a.BackupID)
	case stalled:
		// The record comes first. Otherwise the backup could be completed and replace an older one,
		// before a delayed deletion removes it too.
		if err := s.checkNoDamage(ctx); err != nil {
			return false, err
		}
		a.State = stateAbandoned
		return true, nil
	}
	return false, nil
}

// finish records the outcome of the unfinished attempt.
func (s *Scheduler) finish(r *record, restorable bool) {
	a, now := r.pending(), s.Now().Unix()
	if s.elapsed(s.began, s.Interval) {
		r.Began = now // it has spanned an outage or a jump, and is the one backup that follows it
	}
	if restorable {
		a.State, r.Succeeded = stateComplete, now
		s.Log.Info("a scheduled backup is complete", "backup", a.Name)
	} else {
		a.State, r.Retry = stateDamaged, true
		s.Log.Error("a scheduled backup is damaged or abandoned, and will be retried", "backup", a.Name)
	}
	s.pruned = time.Time{}
}

// prune deletes the backups that newer ones have replaced, and forgets those that others have
// deleted.
func (s *Scheduler) prune(ctx context.Context, r *record) (changed bool, _ error) {
	if len(surplus(r.Backups, s.Keep, func(attempt) bool { return true })) == 0 && len(r.Backups) < s.Keep+maxHeld {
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
	var replaced []attempt
	if err = s.checkNoDamage(ctx); err == nil {
		replaced = surplus(r.Backups, s.Keep, func(a attempt) (ok bool) {
			if status, _ := find(all, a.BackupID); err == nil {
				ok, err = s.restorable(ctx, status)
			}
			return ok
		})
	}
	for _, a := range slices.Backward(replaced) {
		if err != nil {
			break
		}
		if err = s.remove(ctx, all, a.BackupID); err == nil {
			s.Log.Info("a scheduled backup is replaced by newer ones, and deleted", "backup", a.Name)
			r.Backups = slices.DeleteFunc(r.Backups, func(b attempt) bool { return b == a })
		}
	}
	return len(r.Backups) != before, err
}

// restorable reports whether a backup is complete, and the store has its parts intact.
func (s *Scheduler) restorable(ctx context.Context, status Status) (bool, error) {
	if status.Complete() {
		s.Manager.checkParts(ctx, &status, nil)
	}
	if status.Unchecked != "" {
		return false, fmt.Errorf("read backup %s: %s", status.Name, status.Unchecked)
	}
	return status.Complete(), nil
}

// remove deletes a backup, unless damage is listed. all has the backups that exist.
func (s *Scheduler) remove(ctx context.Context, all []Status, id manifest.BackupID) error {
	if slices.ContainsFunc(all, func(b Status) bool { return b.Name == id.Name && b.Request != id.Request }) {
		return fmt.Errorf("%s is not deleted, because another backup has the same name", id.Name)
	}
	if err := s.checkNoDamage(ctx); err != nil {
		return err
	}
	if err := s.Manager.DeleteUnlessLastCopy(ctx, id.Name); err != nil && !errors.Is(err, manifest.ErrNoBackup) {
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
