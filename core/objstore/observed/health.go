package observed

import (
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
)

const (
	// failAfter is how long calls of one kind must fail before the store is failing.
	failAfter = 5 * time.Second
	// verifiedFor is how long a successful write proves that the store works. It is shorter than
	// failAfter, so in a cluster-wide outage no process is verified while another one is failing.
	verifiedFor = 4 * time.Second
	// proofTime is how long a store that has been failing must work without a failure. It is longer
	// than the breaker's longest pause plus erraticFor, so after a cluster-wide outage no process
	// is verified while another one is still failing.
	proofTime = 30 * time.Second
)

// Status describes the health of a store. The zero value says that no failure is known.
//
// Reads, writes and deletions are tracked separately, because a policy can deny one kind and allow
// the others. The store is failing when one kind has failed for five seconds without a success, or
// when it is erratic (see lapses). A call that is too slow counts as failed (see slowThreshold).
//
// It is then recovering until a call succeeds after its probation, and after 30 seconds without a
// failure. The probation lasts 30 seconds, and each relapse within an hour doubles it.
type Status struct {
	Failure    error     // the latest error if the store is failing, otherwise nil
	Since      time.Time // when the store began to fail
	Recovering bool      // the store works again, but not for long yet
	// Verified says that it has just accepted a write, and that no failure is in doubt. A store
	// that is recovering must also have worked for 30 seconds.
	Verified bool
}

// Status returns the store's current health. It does not wait.
func (s *Store) Status() Status { return s.health.status(time.Now()) }

// kind is a class of calls that a store can deny independently of the others.
type kind int

const (
	writes kind = iota
	reads
	deletions
	kinds
)

func kindOf(op Operation) kind {
	switch op {
	case Put:
		return writes
	case Delete:
		return deletions
	}
	return reads
}

// streak is a series of failed calls of one kind.
type streak struct {
	first, last time.Time
	err         error // nil: the last call succeeded
}

func (s streak) failing() bool { return s.err != nil && s.last.Sub(s.first) >= failAfter }

// health derives a Status from the outcomes of calls. Only an outcome ends a failure or a recovery:
// silence proves nothing.
type health struct {
	mu        sync.Mutex
	streaks   [kinds]streak
	succeeded [kinds]time.Time // when the latest successful call began
	lapses    lapses
	// resumed is when the last outage ended: a failing streak of a store that was not erratic.
	resumed time.Time

	probation backoff.Probation
	suspect   bool      // the store is failing or recovering
	proven    time.Time // when a suspect store will have worked for proofTime
}

// record adds the outcome of a call. impatient means that the caller canceled it, or gave up before
// slowThreshold. Such a failure counts only towards a streak, because between successes it proves
// no fault.
func (h *health) record(k kind, began, now time.Time, err error, impatient bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil && began.Before(h.resumed) { // a late timeout from an outage that is over
		return
	}
	wasFailing := h.failure().Failure != nil
	h.recordStreak(k, began, now, err)
	faulty := err != nil && !impatient
	if err == nil {
		h.lapses.succeed(k, now)
	} else if faulty {
		h.lapses.fail(k, began, now, err)
	}
	failing := h.failure().Failure != nil
	h.probation.Observe(failing, now)
	switch {
	case failing, wasFailing, h.suspect && faulty:
		h.suspect, h.proven = true, now.Add(proofTime)
	case !now.Before(h.proven) && !h.probation.Active(now):
		h.suspect = false
	}
}

// recordStreak updates the streak of a kind. Calls overlap: an outcome does not count if it
// contradicts that of a call that began later. h.mu is held.
func (h *health) recordStreak(k kind, began, now time.Time, err error) {
	s := &h.streaks[k]
	switch {
	case err != nil && began.Before(h.succeeded[k]), err == nil && s.err != nil && began.Before(s.first):
	case err == nil:
		if s.failing() && h.lapses.err == nil {
			h.resumed = began
		}
		*s = streak{}
		if began.After(h.succeeded[k]) {
			h.succeeded[k] = began
		}
	case s.err == nil:
		*s = streak{now, now, err}
	default:
		s.last, s.err = now, err
	}
}

// failure returns the status of a failing store, or the zero value. h.mu is held.
func (h *health) failure() Status {
	for _, s := range h.streaks {
		if s.failing() {
			return Status{Failure: s.err, Since: s.first}
		}
	}
	if l := &h.lapses; l.err != nil {
		return Status{Failure: l.err, Since: l.since}
	}
	return Status{}
}

// readsFail reports whether all reads have failed for failAfter.
func (h *health) readsFail() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.streaks[reads].failing()
}

// inDoubt reports whether more outcomes are needed to tell that the store works.
func (h *health) inDoubt() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.suspect || h.unresolved()
}

// unresolved reports whether successes have not yet made up for all failures. h.mu is held.
func (h *health) unresolved() bool {
	return h.lapses.debt > 0 || slices.ContainsFunc(h.streaks[:], func(s streak) bool { return s.err != nil })
}

func (h *health) status(now time.Time) Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.failure(); s.Failure != nil {
		return s
	}
	written := h.succeeded[writes]
	return Status{Recovering: h.suspect, Verified: !h.unresolved() && now.Sub(written) < verifiedFor && !written.Before(h.proven)}
}
