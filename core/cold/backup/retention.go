package backup

import (
	"slices"
	"time"
)

// maxHeld is how many backups beyond those that the schedules keep may accumulate while none can be
// deleted.
const maxHeld = 100

// retention has the distinct schedules of all members, and decides which backups are deleted. A
// backup stays if one of these rules keeps it:
//
//  1. recent: it is regular, and fewer than Keep newer regular backups are intact. Keep is the
//     highest of all schedules.
//  2. history: some schedule would have it, had that schedule made all backups.
//  3. latest: no newer backup is intact. This also holds for an unfinished or a damaged attempt.
//  4. spare: it is extra, and the intact backups are too few without it.
//
// For example, node A has an interval of 24h and keeps 3 backups. Node B has 1h and keeps 2, and
// has led group 0 since Wednesday, 01:00. At 06:00, the rules give:
//
//	Mon 00:00  complete         stays: history of A
//	Tue 00:00  complete         stays: history of A
//	Wed 00:00  complete         stays: history of A
//	Wed 01:00  complete         DELETED: 02:00, 03:00 and 05:00 replace it
//	Wed 02:00  complete         stays: recent
//	Wed 03:00  complete         stays: recent, and history of B
//	Wed 04:00  damaged          DELETED: 05:00 is intact
//	Wed 05:00  complete         stays: recent, history of B, and latest
//	Wed 06:00  writing          stays: latest
//
// Monday's backup goes once B has made one about a day after Wednesday's first.
type retention []Schedule

func (p retention) with(s Schedule) retention {
	if slices.Contains(p, s) {
		return p
	}
	return append(p, s)
}

// keep returns the highest Keep.
func (p retention) keep() (most int) {
	for _, s := range p {
		most = max(most, s.Keep)
	}
	return most
}

// surplus returns the backups that no rule keeps, oldest first. backups is record.Backups, and
// intact has those of them that are known to be restorable, in the same order.
func (p retention) surplus(backups, intact []attempt) (replaced []attempt) {
	kept := setOf(
		p.recent(backups, intact),
		p.history(intact),
		p.history(backups), // a backup that could not be checked may yet be intact
		latest(backups, intact),
		p.spare(backups, intact),
	)
	if damaged := inState(latest(backups, intact), stateDamaged); p.full(backups) && len(damaged) >= 2 {
		// Make room for a retry. The oldest and the newest attempts have the most to offer to a
		// partial restore.
		delete(kept, damaged[len(damaged)-2])
	}
	for _, a := range backups {
		if !kept[a] {
			replaced = append(replaced, a)
		}
	}
	return replaced
}

// full reports whether the record has no room for another backup. The backups that the schedules
// ask for always fit.
func (p retention) full(backups []attempt) bool {
	wanted := setOf(p.recent(backups, backups), p.history(backups))
	return len(backups) >= max(len(wanted), p.keep())+maxHeld
}

// recent implements rule 1.
func (p retention) recent(backups, intact []attempt) []attempt {
	all, counted := regular(backups), regular(intact)
	if len(counted) < p.keep() {
		return all
	}
	oldest := counted[len(counted)-p.keep()]
	return all[slices.Index(all, oldest):]
}

// history implements rule 2.
func (p retention) history(backups []attempt) (kept []attempt) {
	for _, s := range p {
		kept = append(kept, s.newestOf(s.series(regular(backups)))...)
	}
	return kept
}

// latest implements rule 3.
func latest(backups, intact []attempt) []attempt {
	if len(intact) == 0 {
		return backups
	}
	return backups[slices.Index(backups, intact[len(intact)-1]):]
}

// spare implements rule 4.
func (p retention) spare(backups, intact []attempt) (kept []attempt) {
	room := p.keep() - len(regular(intact))
	older := backups[:len(backups)-len(latest(backups, intact))]
	if len(intact) > 0 && intact[len(intact)-1].Extra {
		room-- // rule 3 keeps that one
	}
	for _, a := range slices.Backward(inState(older, stateComplete)) {
		if a.Extra && len(kept) < room {
			kept = append(kept, a)
		}
	}
	return kept
}

// series thins backups out to one in each interval. It begins with the oldest, so that a new backup
// does not change the earlier choices.
func (s Schedule) series(backups []attempt) (chosen []attempt) {
	for _, a := range backups {
		if len(chosen) == 0 || s.follows(chosen[len(chosen)-1], a) {
			chosen = append(chosen, a)
		}
	}
	return chosen
}

// follows reports whether the schedule could have made next as the regular backup after previous.
func (s Schedule) follows(previous, next attempt) bool {
	return timeBetween(previous, next) >= s.Interval-s.maxDelay() && next.Uptime-previous.Uptime >= s.minUptime()
}

// newestOf returns the newest Keep backups of a series. The series may be denser than the interval
// by maxDelay, so it adds older ones until they reach as far back as the schedule's own would.
func (s Schedule) newestOf(series []attempt) []attempt {
	var intervals float64 // from series[first] to the newest; a Duration could overflow
	wanted := float64(s.Keep-1) - float64(s.maxDelay())/float64(s.Interval)
	for first := len(series) - 1; first > 0; first-- {
		if len(series)-first >= s.Keep && intervals >= wanted {
			return series[first:]
		}
		intervals += float64(timeBetween(series[first-1], series[first])) / float64(s.Interval)
	}
	return series
}

// timeBetween returns the time between the starts of two backups, by the clock that shows more.
func timeBetween(previous, next attempt) time.Duration {
	return max(next.Time().Sub(previous.Time()).Abs(), next.Uptime-previous.Uptime)
}

func setOf(lists ...[]attempt) map[attempt]bool {
	set := make(map[attempt]bool)
	for _, a := range slices.Concat(lists...) {
		set[a] = true
	}
	return set
}
