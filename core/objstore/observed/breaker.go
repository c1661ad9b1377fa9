package observed

import (
	"context"
	"fmt"
	"log/slog"
	"math/bits"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

const (
	maxInFlight   = 64               // calls, not counting trial calls
	maxFailures   = 3                // consecutive failures that open the breaker
	maxTrialPause = 15 * time.Second // longest pause between trial calls
	trialPatience = 2 * time.Second  // how long a trial without an answer delays the next, at first
	maxUnlogged   = 64               // failed trials between two log entries, in a long outage
)

// breaker is a circuit breaker. It protects a store that fails or hangs, and the callers that would
// wait for it.
//
// While it is open, it rejects all calls except for a trial: the next call after a pause that grows
// to maxTrialPause. The first trial that gets an answer closes it. A store that is down for five
// minutes therefore gets at most about 100 calls, however many readers there are.
//
// A trial that hangs delays the next by trialPatience, which doubles with each trial in flight, up
// to maxTrialPause.
//
// The cause of an outage can change, so the 1st, 2nd, 4th and so on of its failed trials are
// logged, and then one in maxUnlogged.
type breaker struct {
	log   *slog.Logger
	slots chan struct{} // one element for each call in flight, except a trial

	mu       sync.Mutex
	period   *period
	failures int       // consecutive
	since    time.Time // time of the first consecutive failure

	// These fields apply while the breaker is open.
	rejection error // nil while it is closed
	pauses    backoff.Backoff
	nextTrial time.Time
	trials    int       // trial calls in flight
	overdue   time.Time // when the latest trial stops delaying the next
}

// period is an interval in which the breaker stays open, or stays closed. An outcome counts only if
// its call began in the current period, so that a late timeout from an earlier outage does not open
// the breaker again.
type period struct {
	ended     chan struct{} // closed when the period ends
	rejection error         // error for the calls still waiting for a slot when the period ends
}

func newPeriod() *period { return &period{ended: make(chan struct{})} }

// permit allows one call to be sent.
type permit struct {
	period *period // the period in which the call began
	trial  bool    // a trial holds no slot
}

func newBreaker(log *slog.Logger) *breaker {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &breaker{
		log: log, slots: make(chan struct{}, maxInFlight), period: newPeriod(),
		pauses: backoff.Backoff{Schedule: backoff.Schedule{Longest: maxTrialPause}},
	}
}

// acquire waits until a call may be sent, or returns why it must not be. The permit must be
// released.
func (b *breaker) acquire(ctx context.Context) (permit, error) {
	if err := ctx.Err(); err != nil {
		return permit{}, err
	}
	p, err := b.admit(time.Now())
	if err != nil || p.trial {
		return p, err
	}
	select {
	case <-p.period.ended:
		return permit{}, p.period.rejection
	case <-ctx.Done():
		return permit{}, ctx.Err()
	case b.slots <- struct{}{}:
	}
	select {
	case <-p.period.ended: // the breaker opened just as a slot became free
		<-b.slots
		return permit{}, p.period.rejection
	default:
		return p, nil
	}
}

// admit rejects a call while the breaker is open, unless the next trial is due.
func (b *breaker) admit(now time.Time) (permit, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rejection == nil {
		return permit{period: b.period}, nil
	}
	if b.trials > 0 && now.Before(b.overdue) || now.Before(b.nextTrial) {
		return permit{}, b.rejection
	}
	b.overdue = now.Add(min(trialPatience<<min(b.trials, 8), maxTrialPause))
	b.trials++
	return permit{period: b.period, trial: true}, nil
}

// release records the outcome of a call, and frees its slot.
func (b *breaker) release(p permit, v verdict, err error) {
	b.mu.Lock()
	isCurrent := p.period == b.period
	changed, since := isCurrent && b.record(v, err), b.since
	failedTrials := b.failures - maxFailures
	b.mu.Unlock()
	switch {
	case changed && v == success:
		b.log.Info("object store: it answers again", "after", time.Since(since).Round(time.Second))
	case changed:
		b.log.Warn("object store: unavailable; calls fail at once until it answers", "error", err)
	case isCurrent && p.trial && v == failure && isLogged(failedTrials):
		b.log.Warn("object store: still unavailable", "for", time.Since(since).Round(time.Second), "error", err)
	}
	if !p.trial {
		<-b.slots
	}
}

func isLogged(failedTrials int) bool {
	return bits.OnesCount(uint(failedTrials)) == 1 || failedTrials%maxUnlogged == 0
}

// record updates the state, and reports whether the breaker opened or closed. b.mu is held.
func (b *breaker) record(v verdict, err error) bool {
	wasOpen := b.rejection != nil
	if wasOpen { // only trials begin in such a period
		b.trials--
	}
	switch v {
	case success:
		b.failures, b.trials, b.rejection = 0, 0, nil
		b.pauses.Reset()
	case failure:
		b.fail(time.Now(), err)
	case givenUp:
		if wasOpen { // or impatient callers would set the pace of the trials
			b.nextTrial = time.Now().Add(b.pauses.Next())
		}
	}
	if wasOpen == (b.rejection != nil) {
		return false
	}
	b.period.rejection = b.rejection
	close(b.period.ended)
	b.period = newPeriod()
	return true
}

func (b *breaker) fail(now time.Time, err error) {
	b.failures++
	if b.failures == 1 {
		b.since = now
	}
	if b.failures >= maxFailures {
		b.rejection = fmt.Errorf("%w since %s: %v", objstore.ErrUnavailable, b.since.UTC().Format(time.RFC3339), err)
		b.nextTrial = now.Add(b.pauses.Next())
	}
}
