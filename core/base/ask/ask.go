// Package ask puts one question to several nodes at once. It knows neither nodes nor calls.
package ask

import (
	"context"
	"sync"
	"time"
)

// All returns the answers by id. The id of a node whose answer is an error, or is not there
// in time, is missing. question is called concurrently, and has to return when its context
// ends.
func All[T any](
	ctx context.Context, timeout time.Duration, ids []string, question func(ctx context.Context, id string) (T, error),
) map[string]T {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	var asked sync.WaitGroup
	answers := make(map[string]T)
	for _, id := range ids {
		asked.Go(func() {
			answer, err := question(ctx, id)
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
