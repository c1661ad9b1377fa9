package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ursula/core/cold/manifest"
)

var errDamageListed = errors.New("no scheduled backup is deleted while objects are missing or damaged: " +
	"run ursula ctl cold repair, and if it reports only backups as lost, delete those")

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
