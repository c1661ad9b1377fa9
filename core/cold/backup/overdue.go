package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

const (
	// maxInspected limits the backups whose parts one inspection reads.
	maxInspected = 4
	// inspectTimeout leaves most of stepTimeout to the step.
	inspectTimeout = time.Minute
	// reinspectAfter is the longest pause after an inspection that could not read everything.
	reinspectAfter = 5 * time.Minute
)

// inspection is a search of the store for the newest scheduled backup that is intact.
type inspection struct {
	of      manifest.BackupID // the newest complete backup in the record at that time
	found   manifest.BackupID // its result, or zero
	next    time.Time         // when to repeat it, by the monotonic clock
	decided bool              // this or an earlier one has had a result
}

// Overdue reports whether the store lacks an intact scheduled backup that is younger than MaxAge.
// last is when the newest intact one was requested, or zero if none is known. None of its parts is
// older. Overdue does not block.
func (s *Scheduler) Overdue() (overdue bool, last time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newest.since.IsZero() { // the record has not been read
		return !s.started.IsZero() && time.Since(s.started) >= stepTimeout, last
	}
	if s.newest.unix != 0 {
		last = time.Unix(s.newest.unix, 0).UTC()
	}
	return s.elapsed(s.newest, s.MaxAge()), last
}

// inspect updates the result of Overdue. It reads the store after each new backup, after the
// deletion of the one that it has found, and otherwise once in a tick, but at most once a minute.
func (s *Scheduler) inspect(ctx context.Context, r *record) {
	candidates := inState(r.Backups, stateComplete)
	var of manifest.BackupID
	if len(candidates) > 0 {
		of = candidates[len(candidates)-1].BackupID
	}
	if of == s.inspection.of && time.Now().Before(s.inspection.next) && !s.isDeleted(ctx, s.inspection.found) {
		return
	}
	found, doubtful, err := s.newestIntact(ctx, candidates)
	var newest int64
	if found != (manifest.BackupID{}) {
		newest = found.Time().Unix()
	}
	pause := max(s.tick(), time.Minute)
	if doubtful || err != nil {
		pause = min(pause, reinspectAfter)
	}
	s.inspection = inspection{of: of, found: found, next: time.Now().Add(pause), decided: s.inspection.decided || err == nil}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.newest.set(newest)
	} else if !s.inspection.decided {
		s.newest.set(r.Succeeded) // an outage says nothing about the backups
	}
}

// isDeleted reports whether the deletion of a backup is known to have begun. It does not read the
// store.
func (s *Scheduler) isDeleted(ctx context.Context, id manifest.BackupID) bool {
	if id == (manifest.BackupID{}) {
		return false
	}
	kept, err := s.Manager.Keeps(ctx, firstGroup, id)
	return err == nil && !kept
}

// newestIntact returns the newest intact one of the candidates, or zero. doubtful means that it has
// skipped one that it could not read. An error means that the cluster or the store does not answer.
func (s *Scheduler) newestIntact(ctx context.Context, candidates []attempt) (none manifest.BackupID, doubtful bool, _ error) {
	if len(candidates) == 0 {
		return none, false, nil
	}
	all, err := s.Manager.Backups(ctx)
	if err != nil {
		return none, false, err
	}
	damage, err := s.Manager.knownDamage(ctx)
	if err != nil {
		return none, false, err
	}
	if _, err := manifest.ReadIdentity(ctx, s.Manager.Store); err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return none, false, err
	}
	inspected := 0
	for _, a := range slices.Backward(candidates) {
		status, exists := find(all, a.BackupID)
		if !exists || !status.Complete() {
			continue
		}
		s.Manager.checkParts(ctx, &status, damage)
		if status.intact() {
			if err := s.Manager.checkObjects(ctx, a.BackupID, s.doubtfulKeys()); err != nil {
				status.Unchecked = err.Error()
			}
		}
		if status.intact() {
			return a.BackupID, doubtful, nil
		}
		doubtful = doubtful || status.Unchecked != ""
		inspected++
		if inspected == maxInspected {
			break
		}
	}
	return none, doubtful, nil
}
