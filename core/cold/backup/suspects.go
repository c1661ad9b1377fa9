package backup

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
)

const (
	// reportsWithin is how long rotation waits after a new backup. Its checkpoints may have come
	// across damage, and the reports of other members take a moment.
	reportsWithin = 5 * time.Second
	// decidedWithin is how long a rotation that has begun waits for the auditors.
	decidedWithin = 30 * time.Second
	// maxSuspicion is how long suspects without a break hold up rotation. An auditor takes seconds
	// to list or clear one, so by then they are recurring false alarms.
	maxSuspicion = time.Hour
)

var errSuspected = errors.New("no scheduled backup is deleted until the reports of damage have been checked")

// noteSuspects records since when there have been suspects. Each poll calls it.
func (s *Scheduler) noteSuspects() {
	switch {
	case s.Suspected == nil || !s.Suspected():
		s.suspicion = time.Time{}
	case s.suspicion.IsZero():
		s.suspicion = time.Now()
	}
}

// awaitsAuditors reports whether damage may be on its way to the list, as of noteSuspects.
func (s *Scheduler) awaitsAuditors() bool {
	suspected := !s.suspicion.IsZero() && time.Since(s.suspicion) < maxSuspicion
	return suspected || time.Since(s.finished) < reportsWithin
}

// outwaitSuspects waits until the auditors have listed or cleared the suspects, or returns
// errSuspected. A rotation must not give up at once, because its own reads make suspects: the next
// one would miss the same table of an old backup again.
func (s *Scheduler) outwaitSuspects(ctx context.Context) error {
	for {
		s.noteSuspects()
		if !s.awaitsAuditors() {
			return nil
		}
		if time.Since(s.suspicion) >= decidedWithin {
			return errSuspected
		}
		if err := backoff.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}
