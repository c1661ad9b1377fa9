package observed

import "time"

const (
	// lapseCost is the number of successes that offset one lapse. The debt grows if more than one
	// call in nine is a lapse.
	lapseCost = 8
	// toleratedDebt is what one interruption causes, however long it is: a lapse for each kind of
	// call.
	toleratedDebt = int(kinds) * lapseCost
	maxDebt       = toleratedDebt + 2*lapseCost
	// erraticFor is how long a store counts as erratic. It spans several reports to the other
	// members, but is short enough that after a cluster-wide outage it expires before any process
	// reports Status.Verified.
	erraticFor = 10 * time.Second
)

// lapses detects an erratic store: one that fails often, with successes between. A lapse is a
// failure that follows a success of its kind, so that the calls which one interruption breaks count
// once.
type lapses struct {
	debt    int         // successes that are still needed; the store is probed until it is 0
	first   time.Time   // when the call began that took the debt above 0
	ongoing [kinds]bool // the last call of the kind failed

	err   error // the latest lapse if the store is erratic, otherwise nil
	since time.Time
	until time.Time // the first success after this time clears err
}

func (l *lapses) succeed(k kind, now time.Time) {
	l.ongoing[k], l.debt = false, max(l.debt-1, 0)
	if !now.Before(l.until) {
		l.err = nil
	}
}

func (l *lapses) fail(k kind, began, now time.Time, err error) {
	if l.ongoing[k] {
		return
	}
	if l.debt == 0 {
		l.first = began
	}
	l.ongoing[k], l.debt = true, min(l.debt+lapseCost, maxDebt)
	if l.debt <= toleratedDebt || began.Sub(l.first) < failAfter {
		return
	}
	if l.err == nil {
		l.since = l.first
	}
	l.err, l.until = err, now.Add(erraticFor)
}
