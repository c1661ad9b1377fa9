package observed

import (
	"context"
	"time"

	"ursula/core/objstore"
)

const (
	probeEvery   = 2 * time.Second
	probeTimeout = 10 * time.Second // timeout per call
)

// Probes say when and how a store is probed. Both functions are required and must not block.
type Probes struct {
	// Wanted reports whether proof that the store works is needed although no call has failed.
	Wanted func() bool
	// Writable reports whether probes may write and delete an object under check/.
	Writable func() bool
	// ReadKey is the key that probes read. The object need not exist.
	ReadKey string
}

// Probe calls the store while a failure is unresolved, while it recovers, and while proof is
// wanted, until ctx ends. It also retries the objects that Unreadable returns. A store that works
// gets no additional requests.
func (s *Store) Probe(ctx context.Context, p Probes) {
	tick := time.NewTicker(probeEvery)
	defer tick.Stop()
	scratch := objstore.NewScratch()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, key := range s.unreadable.due(time.Now()) {
			_ = within(ctx, func(ctx context.Context) error { _, err := s.Stat(ctx, key); return err })
		}
		if !s.health.inDoubt() && !p.Wanted() {
			continue
		}
		if p.Writable() {
			_ = within(ctx, func(ctx context.Context) error { return s.Put(ctx, scratch.Key(), []byte("probe")) })
			// Some stores limit writes to one key. The key is kept if the object may still be
			// there, so that denied deletions leave only one behind.
			if within(ctx, func(ctx context.Context) error { return scratch.Remove(ctx, s) }) == nil {
				scratch = objstore.NewScratch()
			}
		}
		_ = within(ctx, func(ctx context.Context) error { _, err := s.Stat(ctx, p.ReadKey); return err })
	}
}

func within(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return call(ctx)
}
