// Package backoff implements exponential backoff: pauses double from the first to the longest, and
// a success resets them.
//
// Schedule computes the pauses, for callers that store how often they failed. Backoff
// counts the failures of one activity. Cooldown serves a loop that does other work during
// the pause. Probation damps something that keeps failing and recovering.
package backoff

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"
)

// Schedule is the first and the longest pause: 1 s and 30 s when zero.
type Schedule struct{ First, Longest time.Duration }

// Pause returns the pause after a number of failures in a row.
func (s Schedule) Pause(failures int) time.Duration {
	pause, longest := cmp.Or(s.First, time.Second), cmp.Or(s.Longest, 30*time.Second)
	for ; failures > 1 && pause < longest; failures-- {
		pause *= 2
	}
	return min(pause, longest)
}

// Jitter varies a pause by up to 20%, so that clients that failed together do not retry together.
// draw is uniform in [0, 1).
func Jitter(pause time.Duration, draw float64) time.Duration {
	return time.Duration(float64(pause) * (0.8 + 0.4*draw))
}

// Backoff counts the failures in a row of one activity. The zero value is ready.
type Backoff struct {
	Schedule
	Failures int
}

// Next counts a failure and returns the pause after it, with jitter.
func (b *Backoff) Next() time.Duration {
	b.Failures++
	return Jitter(b.Pause(b.Failures), rand.Float64())
}

// Reset forgets the failures.
func (b *Backoff) Reset() { b.Failures = 0 }

// Cooldown tracks the pause after each failure, without sleeping. The zero value is not paused.
type Cooldown struct {
	Schedule
	Until    time.Time // when the pause ends
	failures int
}

// Fail starts a pause and reports whether the failure is the first in a row.
func (g *Cooldown) Fail(now time.Time) bool {
	g.failures++
	g.Until = now.Add(g.Pause(g.failures))
	return g.failures == 1
}

// Succeed ends the pause, forgets the failures, and reports whether there were any.
func (g *Cooldown) Succeed() bool {
	failed := g.failures > 0
	g.failures, g.Until = 0, time.Time{}
	return failed
}

// Resume ends the pause but remembers the failures, so that the next pause is longer.
func (g *Cooldown) Resume() { g.Until = time.Time{} }

// Paused reports whether a pause is under way.
func (g *Cooldown) Paused(now time.Time) bool { return now.Before(g.Until) }

// Sleep waits for a duration. It returns the cause of ctx if that ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
