package cold_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup"
)

// forever is the longest duration that a flag can have.
const forever = time.Duration(math.MaxInt64)

// settingRange is the range that package config accepts for a setting, and the part of it in which
// most happens within 60 days.
type settingRange struct {
	flag                    string
	least, low, high, limit int64
}

var (
	coldIntervals   = settingRange{"cold-interval", 1, int64(time.Minute), int64(2 * day), int64(forever)}
	coldGraces      = settingRange{"cold-grace", 1, int64(time.Minute), int64(3 * day), int64(forever)}
	backupIntervals = settingRange{
		"backup-interval", int64(backup.MinInterval), int64(10 * time.Minute), int64(7 * day), int64(forever),
	}
	backupKeeps      = settingRange{"backup-keep", 1, 1, 8, backup.MaxKeep}
	erasureDeadlines = settingRange{
		"erase-within", int64(cold.MinEraseWithin), int64(cold.MinEraseWithin), int64(12 * day), int64(cold.MaxEraseWithin),
	}
)

// draw returns either end of the range, or a value of any order of magnitude between them.
func (r settingRange) draw(random *rand.Rand) int64 {
	switch random.IntN(12) {
	case 0:
		return r.least
	case 1:
		return r.limit
	case 2, 3:
		return logUniform(random, r.least, r.limit)
	}
	return logUniform(random, r.low, r.high)
}

func (r settingRange) noteEnd(value int64, reached *reachedEvents) {
	switch value {
	case r.least:
		reached.add("the least " + r.flag)
	case r.limit:
		reached.add("the greatest " + r.flag)
	}
}

func logUniform[T ~int64](random *rand.Rand, least, most T) T {
	drawn := float64(least) * math.Pow(float64(most)/float64(least), random.Float64())
	if drawn >= float64(most) {
		return most
	}
	return max(T(math.Round(drawn)), least)
}

// memberSettings are the settings of a member that concern time or retention in the cold tier.
type memberSettings struct {
	interval, grace, eraseWithin time.Duration
	schedule                     backup.Schedule // zero if it is off
}

func (s memberSettings) String() string {
	return fmt.Sprintf("--cold-interval %v --cold-grace %v --erase-within %v --backup-interval %v --backup-keep %d",
		s.interval, s.grace, s.eraseWithin, s.schedule.Interval, s.schedule.Keep)
}

// noteEnds records the settings that are at an end of their range, or off.
func (s memberSettings) noteEnds(reached *reachedEvents) {
	coldIntervals.noteEnd(int64(s.interval), reached)
	coldGraces.noteEnd(int64(s.grace), reached)
	erasureDeadlines.noteEnd(int64(s.eraseWithin), reached)
	backupIntervals.noteEnd(int64(s.schedule.Interval), reached)
	backupKeeps.noteEnd(int64(s.schedule.Keep), reached)
	if s.schedule.Interval == 0 {
		reached.add("a member without a schedule")
	}
}

func drawSettings(random *rand.Rand) memberSettings {
	return memberSettings{
		interval:    time.Duration(coldIntervals.draw(random)),
		grace:       time.Duration(coldGraces.draw(random)),
		eraseWithin: time.Duration(erasureDeadlines.draw(random)),
		schedule:    drawSchedule(random),
	}
}

func drawSchedule(random *rand.Rand) backup.Schedule {
	if random.IntN(6) == 0 {
		return backup.Schedule{}
	}
	return backup.Schedule{
		Interval: time.Duration(backupIntervals.draw(random)),
		Keep:     int(backupKeeps.draw(random)),
	}
}

// longerThan reports whether more than the sum of the durations has passed since a time. The sum
// itself may overflow.
func longerThan(since time.Time, durations ...time.Duration) bool {
	left := time.Since(since)
	for _, d := range durations {
		if left <= d {
			return false
		}
		left -= d
	}
	return true
}

func latestOf(first time.Time, others ...time.Time) time.Time {
	for _, other := range others {
		if other.After(first) {
			first = other
		}
	}
	return first
}
