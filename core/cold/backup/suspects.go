package backup

import (
	"errors"
	"time"
)

const (
	// reportsWithin is how long rotation waits after a new backup. Its checkpoints may have come
	// across damage, and the reports of other members take a moment.
	reportsWithin = 5 * time.Second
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
