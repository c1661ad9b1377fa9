package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/cold/manifest"
)

const scheduledPrefix = "scheduled-"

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
