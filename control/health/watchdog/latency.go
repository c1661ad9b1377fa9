package watchdog

import (
	"slices"
	"time"
)

const (
	// A latency is kept as one value for each of the last windows, which are windowTicks long.
	windows     = 8
	windowTicks = 8

	// A latency is slow if it exceeds both slowFloor and slowRatio times that of the other members.
	slowFloor = 40 * time.Millisecond
	slowRatio = 3
)

// latency is the recent history of a disk's or a link's latency. The zero value has no
// measurements.
type latency struct {
	values   [windows]time.Duration // the newest first
	measured [windows]bool
}

// push ends a window, which may have had no measurement.
func (l *latency) push(value time.Duration, measured bool) {
	copy(l.values[1:], l.values[:])
	copy(l.measured[1:], l.measured[:])
	l.values[0], l.measured[0] = value, measured
}

func (l *latency) sorted() []time.Duration { return slices.Sorted(slices.Values(l.values[:])) }

// sustained returns the latency that most windows have reached, so that a burst does not count.
func (l *latency) sustained() time.Duration { return l.sorted()[windows/2-1] }

// reference returns the latency that others are compared with, or 0 if most windows had no
// measurement. It rises two windows earlier than sustained, and falls two later. So no member seems
// slower than the others when all of them slow down or recover together, although their windows end
// at different times.
func (l *latency) reference() time.Duration {
	measured := 0
	for _, m := range l.measured {
		if m {
			measured++
		}
	}
	if measured <= windows/2 {
		return 0
	}
	return max(l.sorted()[windows/2+1], time.Microsecond)
}

// slowerThan reports whether the latency is slow compared with another one's reference.
func (l *latency) slowerThan(reference time.Duration) bool {
	return reference > 0 && l.sustained() > max(slowFloor, slowRatio*reference)
}
