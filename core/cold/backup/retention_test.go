package backup

import (
	"slices"
	"testing"
	"time"

	"ursula/core/cold/manifest"
)

// attemptAt returns an attempt that began some hours after a Monday's midnight.
func attemptAt(hour int, state attemptState) attempt {
	uptime := time.Duration(hour) * time.Hour
	stamp := time.Date(2000, 1, 3, 0, 0, 0, 0, time.UTC).Add(uptime).Format(manifest.RequestTime)
	return attempt{Name: stamp, Request: stamp, State: state, Uptime: uptime}
}

func TestTheExampleOfRetention(t *testing.T) {
	var backups []attempt
	for _, hour := range []int{0, 24, 48, 49, 50, 51} {
		backups = append(backups, attemptAt(hour, stateComplete))
	}
	backups = append(backups, attemptAt(52, stateDamaged), attemptAt(53, stateComplete), attemptAt(54, stateWriting))
	schedules := retention{{24 * time.Hour, 3}, {time.Hour, 2}}
	want := []attempt{attemptAt(49, stateComplete), attemptAt(52, stateDamaged)}
	if got := schedules.surplus(backups, inState(backups, stateComplete)); !slices.Equal(got, want) {
		t.Errorf("deleted: %v", got)
	}
	if got := schedules.surplus(backups, nil); len(got) != 0 {
		t.Errorf("deleted, although no backup could be checked: %v", got)
	}
}

func TestAShortIntervalFillsNoRecordAndKeepsTheWholeHistory(t *testing.T) {
	const days = 130 // more than maxHeld
	schedules := retention{{6 * time.Hour, 2}, {24 * time.Hour, days}}
	var backups []attempt
	for hour := 0; hour < (days+10)*24; hour += 6 {
		backups = append(backups, attemptAt(hour, stateComplete))
		if hour%48 != 0 {
			continue // rotation lags
		}
		replaced := schedules.surplus(backups, backups)
		backups = slices.DeleteFunc(backups, func(a attempt) bool { return slices.Contains(replaced, a) })
		oldest := max(hour-(days-1)*24, 0)
		if schedules.full(backups) || len(backups) > 2*days || backups[0] != attemptAt(oldest, stateComplete) {
			t.Fatalf("after %d hours, %d backups are kept, from %s on", hour, len(backups), backups[0].Name)
		}
	}
}
