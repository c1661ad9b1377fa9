package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
)

// verifiedWithin is how long one rotation waits for verifications. Longer ones go on in the
// background, so that they delay no new backup.
const verifiedWithin = 5 * time.Second

var errVerifying = errors.New("the objects of the next backup are being verified")

// verification is the state of one handover on the leader. Only Scheduler.Run uses it, except that
// the goroutine of an attempt owns progress, err and ended until it closes done.
type verification struct {
	cancel   context.CancelFunc
	done     chan struct{}
	progress progress
	err      error
	ended    time.Time
	seen     bool // Run has noticed the end of the attempt
	reported bool // err has been returned, so the next rotation makes another attempt
}

func (v *verification) running() bool {
	select {
	case <-v.done:
		return false
	default:
		return true
	}
}

// handoversOf returns the handover of each surplus backup that an intact one follows.
func handoversOf(backups, surplus, intact []attempt) map[manifest.BackupID]handover {
	all, isIntact := make(map[manifest.BackupID]handover), setOf(intact)
	for _, a := range surplus {
		newer := backups[slices.Index(backups, a)+1:]
		if i := slices.IndexFunc(newer, func(b attempt) bool { return isIntact[b] }); i >= 0 {
			all[a.BackupID] = handover{a.BackupID, newer[i].BackupID}
		}
	}
	return all
}

// keepVerifications stops and forgets the verifications of all other handovers.
func (s *Scheduler) keepVerifications(handovers map[manifest.BackupID]handover) {
	maps.DeleteFunc(s.verifications, func(h handover, v *verification) bool {
		if handovers[h.older] == h {
			return false
		}
		v.cancel()
		<-v.done
		return true
	})
}

// isVerifying reports whether an attempt at a handover is running, or waiting for its turn.
func (s *Scheduler) isVerifying(h handover) bool {
	v := s.verifications[h]
	return v != nil && v.running()
}

// noteVerified makes a rotation due if an attempt has ended in the background.
func (s *Scheduler) noteVerified() {
	for _, v := range s.verifications {
		if !v.seen && !v.running() {
			v.seen, s.pruned = true, time.Time{}
		}
	}
}

// checkVerified returns nil if the objects of a handover have recently passed their verification.
// It starts one if necessary, and returns errVerifying if that outlasts the
// deadline.
func (s *Scheduler) checkVerified(ctx context.Context, h handover, deadline time.Time) error {
	v := s.verifications[h]
	switch {
	case v != nil && v.running():
	case v == nil || v.err == nil && time.Since(v.ended) >= max(s.Interval, time.Hour):
		v = s.startVerification(ctx, h, make(progress))
	case v.reported:
		v = s.startVerification(ctx, h, v.progress)
	}
	select {
	case <-v.done:
	case <-ctx.Done():
	case <-time.After(time.Until(deadline)):
	}
	if v.running() {
		return errVerifying
	}
	v.seen, v.reported = true, v.err != nil
	if v.err != nil {
		return errors.Join(v.err, s.recordLoss(ctx, h, v.err))
	}
	return nil
}

// startVerification starts an attempt, which outlasts ctx. Attempts run one at a time.
func (s *Scheduler) startVerification(ctx context.Context, h handover, done progress) *verification {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	v := &verification{cancel: cancel, done: make(chan struct{}), progress: done}
	s.verifications[h] = v
	go func() {
		defer close(v.done)
		defer cancel()
		select {
		case s.verifying <- struct{}{}:
			v.err = verifier{s.Manager.Store, s.Pacer, s.Interval / 4}.verify(ctx, h, done)
			<-s.verifying
		case <-ctx.Done():
			v.err = ctx.Err()
		}
		v.ended = time.Now()
	}()
	return v
}

// recordLoss adds the object that a verification has proven lost to the list of damage, which
// raises the alerts. A report would not do: an auditor lists only what its own node's groups need.
func (s *Scheduler) recordLoss(ctx context.Context, h handover, failure error) error {
	key, group, lost := lostObject(failure)
	if !lost || s.Record == nil {
		return nil
	}
	// The objects of a backup that was deleted meanwhile are rightly missing.
	if err := s.checkComplete(ctx, h.older, h.next); err != nil {
		return err
	}
	s.Log.Error("a backup needs a missing or damaged object, so the backup before it stays",
		"backup", h.next.Name, "object", key, "kept", h.older.Name)
	note := cold.DamageNote{Key: key, Anywhere: objcheck.Of(failure) == objcheck.Damaged, Group: group}
	if err := s.Record(ctx, []cold.DamageNote{note}); err != nil {
		return fmt.Errorf("add %s to the list of damage: %w", key, err)
	}
	return nil
}
