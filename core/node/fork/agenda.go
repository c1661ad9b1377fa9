package fork

import (
	"context"
	"sync/atomic"
	"time"

	"ursula/core/base/dirty"
	"ursula/core/stream"
)

// retryPause keeps a persistent failure from being retried in a busy loop.
const retryPause = time.Second

// agenda is the set of groups that a background loop must examine.
type agenda struct {
	*dirty.Set[uint32]
	scheduled [stream.MaxGroups]atomic.Bool // by group: markLater has started a timer
}

func newAgenda() *agenda { return &agenda{Set: dirty.NewSet[uint32]()} }

// markLater marks a group within retryPause.
func (a *agenda) markLater(group uint32) {
	if !a.scheduled[group].Swap(true) {
		time.AfterFunc(retryPause, func() {
			a.scheduled[group].Store(false)
			a.Mark(group)
		})
	}
}

// serve calls examine with each group that is marked, until ctx ends. A group that is marked again
// waits for the others.
func (a *agenda) serve(ctx context.Context, examine func(group uint32)) {
	for ctx.Err() == nil {
		for group := range a.Take() {
			examine(group)
		}
		select {
		case <-ctx.Done():
		case <-a.Kicked():
		}
	}
}
