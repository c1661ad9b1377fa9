package group

import "time"

const (
	// Traffic is heavy from heavyRate appends per second, to the groups that a node leads, until it
	// falls below lightRate. Decision 0042 explains the numbers.
	heavyRate, lightRate = 900, 750
	// surplus is the number of appends by which the traffic must exceed heavyRate, or fall short of
	// lightRate, before that counts. Random arrivals at a rate between the two hardly ever do
	// either.
	surplus = 128

	// A shortage of CPU counts for a hold after it was last seen. If it returns within relapse of
	// the hold's end, the next hold is four times as long.
	firstHold, longestHold = time.Second, 64 * time.Second
	relapse                = 2 * time.Second
)

// traffic tells whether appends arrive so fast that the bytes between nodes are worth a delay. It
// is a leaky bucket that switches on when it is full, and off when it is empty.
type traffic struct {
	heavy bool
	level float64   // appends in the bucket, at most surplus
	last  time.Time // when level was computed
}

func (t *traffic) add(appends int, now time.Time) {
	leak := float64(heavyRate)
	if t.heavy {
		leak = lightRate
	}
	left := max(t.level-leak*now.Sub(t.last).Seconds(), 0)
	t.level, t.last = min(left+float64(appends), surplus), now
	t.heavy = t.level == surplus || t.heavy && left > 0
}

// shortage tells whether the node needs the CPU time that ticks save. Ticks may end the shortage
// that started them, and only a time without them shows whether it would return. So those trials
// get rarer while they fail.
type shortage struct {
	isShort func() bool // may be nil
	hold    time.Duration
	until   time.Time // end of the hold
}

func (s *shortage) lasts(now time.Time) bool {
	if s.isShort == nil || !s.isShort() {
		return now.Before(s.until)
	}
	switch since := now.Sub(s.until); {
	case since > relapse:
		s.hold = firstHold
	case since >= 0:
		s.hold = min(4*s.hold, longestHold)
	}
	s.until = now.Add(s.hold)
	return true
}
