package reads

import (
	"context"
	"sync"
	"time"

	"ursula/core/stream"
)

const (
	// maxLoads bounds the streams that are looked up in the background at a time.
	maxLoads = 16
	// loadTimeout bounds one such lookup.
	loadTimeout = 10 * time.Second
)

// loads are the lookups that reads did not wait for. Only a read starts one, so an idle edge makes
// no requests.
type loads struct {
	waiting chan stream.Name // queue with capacity for all of pending

	mu      sync.Mutex
	pending map[stream.Name]bool // waiting or running
}

func newLoads() *loads {
	return &loads{waiting: make(chan stream.Name, maxLoads), pending: make(map[stream.Name]bool)}
}

// request asks for a lookup, unless there are too many. A later read then asks again.
func (l *loads) request(name stream.Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.pending[name] && len(l.pending) < maxLoads {
		l.pending[name] = true
		l.waiting <- name
	}
}

// run calls load for each request until ctx ends, and then waits for those calls.
func (l *loads) run(ctx context.Context, load func(context.Context, stream.Name)) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case name := <-l.waiting:
			running.Go(func() {
				defer l.done(name)
				ctx, cancel := context.WithTimeout(ctx, loadTimeout)
				defer cancel()
				load(ctx, name)
			})
		}
	}
}

func (l *loads) done(name stream.Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pending, name)
}
