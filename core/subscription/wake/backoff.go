package wake

import (
	"time"

	"ursula/core/base/backoff"
)

// Backoff is the delay in milliseconds before the next webhook request, after failed
// requests in a row. The draw is uniform in [0, 1).
func Backoff(failed int, draw float64) int64 {
	schedule := backoff.Schedule{First: time.Second, Longest: time.Minute}
	return backoff.Jitter(schedule.Pause(failed), draw).Milliseconds()
}
