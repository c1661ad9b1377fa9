package heal

import (
	"context"
	"time"

	"ursula/core/base/backoff"
)

// Pauses between two attempts for a copy that stays damaged. A lost object can still come back, on
// a member that returns or is repaired.
const (
	retryDamaged = time.Minute
	retryLost    = time.Hour
)

// Retry tries to heal the copies that damaged lists, until ctx is done. It pauses after each
// failure, so a long list does not keep the network busy.
func (s *Store) Retry(ctx context.Context, damaged func() (keys []string)) {
	due := make(map[string]time.Time)
	for backoff.Sleep(ctx, retryAfter) == nil {
		before := due
		due = make(map[string]time.Time)
		for _, key := range damaged() {
			if due[key] = before[key]; time.Now().Before(due[key]) {
				continue
			}
			found, err := s.Heal(ctx, key)
			if due[key] = time.Now().Add(retryDamaged); found == Lost {
				due[key] = time.Now().Add(retryLost)
			}
			if (found != Intact || err != nil) && backoff.Sleep(ctx, retryAfter) != nil {
				return
			}
		}
	}
}
