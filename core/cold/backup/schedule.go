package backup

import (
	"math"
	"time"
)

// The limits of a Schedule.
const (
	MinInterval = time.Minute
	MaxKeep     = 1000
)

// Schedule says how often backups are created, and how many are kept.
type Schedule struct {
	Interval time.Duration
	Keep     int
}

// grace is how late a backup may be, and how far a time in the record may be in the future.
func (s Schedule) grace() time.Duration { return min(max(s.Interval/2, time.Minute), 2*time.Hour) }

// MaxAge is the age of the newest backup from which the next one is overdue.
func (s Schedule) MaxAge() time.Duration {
	return s.Interval + min(s.grace(), math.MaxInt64-s.Interval)
}

// maxDelay is how late a backup may begin without postponing the following ones.
func (s Schedule) maxDelay() time.Duration { return 2 * s.tick() }

// minUptime is the least uptime between two regular backups.
func (s Schedule) minUptime() time.Duration { return s.Interval / 4 }

// tick is the time between chores that cost a write or reads of the store.
func (s Schedule) tick() time.Duration { return min(s.Interval/16, time.Hour) }
