// Package ask queries several sources so that a slow one cannot block the caller: all at once
// (All), or in turn with hedging (First). Disk adds timeouts to calls that ignore contexts. The
// package knows neither nodes nor RPCs.
package ask

import (
	"context"
	"sync"
	"time"
)

// All calls query concurrently for each id, and returns the results by id. It omits calls that fail
// or time out. query must return when its context ends.
func All[T any](
	ctx context.Context, timeout time.Duration, ids []string, query func(ctx context.Context, id string) (T, error),
) map[string]T {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	var asked sync.WaitGroup
	answers := make(map[string]T)
	for _, id := range ids {
		asked.Go(func() {
			answer, err := query(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				answers[id] = answer
			}
		})
	}
	asked.Wait()
	return answers
}
