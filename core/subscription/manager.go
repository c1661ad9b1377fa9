package subscription

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/feed/changes"
	"ursula/core/stream"
	"ursula/core/subscription/keys"
)

// Manager serves the requests about all subscriptions, and drives those whose metadata entries
// this node leads. Methods may be called concurrently.
type Manager struct {
	metadata Metadata
	streams  Streams
	keys     *keys.Ring
	options  Options

	hints  *changes.Queue
	orders chan func(*scheduler)
	driven atomic.Int64 // number of the scheduler's entries

	ctx    context.Context // of all background work
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// Open returns a manager without subscriptions: call Reload once the node leads groups.
// Close it before metadata entries and streams.
func Open(metadata Metadata, streams Streams, options Options) (*Manager, error) {
	if options.Sender == nil {
		return nil, errors.New("subscription: open: no sender")
	}
	options = options.withDefaults()
	m := &Manager{
		metadata: metadata, streams: streams, options: options,
		keys:   keys.NewRing(metadata),
		hints:  changes.NewQueue(options.Limits.Hints),
		orders: make(chan func(*scheduler)),
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.tasks.Go(newScheduler(m).run)
	return m, nil
}

// Close stops all background work, deliveries included, and waits for it. The next
// Manager resumes the work.
func (m *Manager) Close() {
	m.cancel()
	m.tasks.Wait()
}

// Appended reports the events that a group has applied. It never blocks, and costs one
// atomic load without subscriptions, so a group's goroutine may call it. The order of
// events does not matter.
func (m *Manager) Appended(events []stream.Event) {
	if m.driven.Load() > 0 {
		m.hints.Report(events)
	}
}

// Changed reports streams that have changed in groups of which this node has no replica. It never blocks.
func (m *Manager) Changed(paths []string) { m.hints.Add(paths) }

// Patterns returns the paths and patterns of the streams that the subscriptions of this node follow.
func (m *Manager) Patterns() (patterns []string) {
	if m.driven.Load() == 0 {
		return nil
	}
	m.tell(func(s *scheduler) {
		for _, e := range s.entries {
			patterns = append(patterns, e.patterns...)
		}
	})
	return patterns
}

// Missed reports that Appended did not get all events, as when a snapshot replaced a
// group's state. It never blocks.
func (m *Manager) Missed() { m.hints.Lose() }

// tell runs do on the scheduler's goroutine. It returns after that, or when the manager
// closes.
func (m *Manager) tell(do func(*scheduler)) {
	done := make(chan struct{})
	select {
	case m.orders <- func(s *scheduler) { do(s); close(done) }:
		<-done
	case <-m.ctx.Done():
	}
}

func now() int64 { return time.Now().UnixMilli() }

func draw() float64 { return rand.Float64() }
