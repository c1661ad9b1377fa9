package pace

import "time"

// Limits bound the time of a body. Each part of Step bytes must arrive within Wait, or
// three quarters of it, and the whole body within Total.
type Limits struct {
	Step  int
	Wait  time.Duration
	Total time.Duration
}

// Default returns the limits of docs/limits.md.
func Default() Limits { return Limits{Step: 1 << 10, Wait: 30 * time.Second, Total: 10 * time.Minute} }

// Dropped returns the limits of a body that the handler did not read: the time for
// which its client may still send after the response.
func Dropped() Limits { return Limits{Step: 1 << 30, Wait: 10 * time.Second, Total: 10 * time.Second} }

// Deadline is the time by which more of a body must arrive. The zero value belongs to a
// body that has not begun.
type Deadline struct {
	limits Limits
	last   time.Time // for the whole body
	next   time.Time
	due    int // bytes that must arrive until next
}

// Begin returns the deadline of a body that begins now.
func Begin(limits Limits, now time.Time) Deadline {
	return Deadline{limits: limits, last: now.Add(limits.Total), next: now.Add(limits.Wait), due: limits.Step}
}

// Begun reports whether the body has begun.
func (d *Deadline) Begun() bool { return !d.last.IsZero() }

// Time returns the current deadline.
func (d *Deadline) Time() time.Time { return d.next }

// Received records the arrival of n bytes. It reports whether that moved the deadline,
// which it does rarely, because setting one on a connection is expensive.
func (d *Deadline) Received(n int) (moved bool) {
	if d.due -= n; d.due > 0 {
		return false
	}
	d.due = d.limits.Step
	next := time.Now().Add(d.limits.Wait)
	if next.After(d.last) {
		next = d.last
	}
	if next.Sub(d.next) < d.limits.Wait/4 {
		return false
	}
	d.next = next
	return true
}
