// Package subscription wakes workers when subscribed streams have unacknowledged bytes: by a
// webhook, or by an event in a wake stream that workers read before they claim the wake.
//
// The state is in replicated metadata entries: one for the configuration, wake and lease of a
// subscription, one for each of its cursors, and bitmaps of its finished streams. Every change is
// one compare-and-set that checks and writes the subscription's record. So its changes are serial,
// whichever node or request makes them, and an outdated lease changes nothing. The Manager keeps in
// memory only which streams changed, the timers, and the deliveries under way, which one goroutine
// owns, and when streams will expire. After a crash the next process reads the metadata entries and
// continues.
//
// Invariants:
//   - no wake is lost: a stream that changed is dirty until it was checked, and all
//     streams are after reports may have been lost;
//   - a lease has one holder; acks, callbacks and releases are fenced by generation,
//     wake id and record version;
//   - a subscription has one delivery under way at a time;
//   - the streams' actual tails decide whether work is pending, never reports;
//   - a subscription sees only the streams of its bucket, and ends with it;
//   - an endpoint that hangs does not delay others for long.
//
// Packages state and wake have the rules, keys the secrets, and webhook the HTTP client. Reports of
// changed streams come from core/feed. The package does not know HTTP handlers, Raft or nodes.
package subscription

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/go-jose/go-jose/v4"

	"ursula/core/base/backoff"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// Manager serves the requests about all subscriptions, and drives those whose metadata entries this
// node leads. Methods may be called concurrently. The ids that they take come from
// stream.SubscriptionID.
type Manager struct {
	catalog
	leases
	store  *store
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// Open returns a manager without subscriptions: call Reload once the node leads groups. Close it
// before metadata entries and streams.
func Open(metadata Metadata, streams Streams, options Options) (*Manager, error) {
	if options.Sender == nil || options.Feed == nil {
		return nil, errors.New("subscription: open: no sender or no feed")
	}
	options = options.withDefaults()
	ctx, cancel := context.WithCancel(context.Background())
	st := &store{
		metadata: metadata, streams: streams, options: &options, memory: newMemory(options.Limits),
		buckets: &buckets{metadata, keys.NewRing(metadata), &options},
		inbox:   &inbox{ctx: ctx, calls: make(chan func(*scheduler))},
	}
	underWay := &creations{ctx: ctx, metadata: metadata, byID: make(map[string]*creation)}
	m := &Manager{catalog: catalog{st, underWay}, leases: leases{st}, store: st, cancel: cancel}
	m.tasks.Go(newScheduler(st, &m.tasks).run)
	m.tasks.Go(m.patrol)
	return m, nil
}

// Close stops all background work, deliveries included, and waits for it. The next Manager resumes
// the work.
func (m *Manager) Close() {
	m.cancel()
	m.creations.wait()
	m.tasks.Wait()
}

// Refusals of requests, in addition to those of packages wake, keys and webhook.
var (
	ErrNotFound  = errors.New("subscription not found")
	ErrExists    = errors.New("subscription exists with a different configuration")
	ErrLimit     = state.ErrLimit
	ErrTooFast   = errors.New("the subscription gets too many acks, callbacks and releases; acknowledge many messages at once")
	ErrContended = errors.New("subscription changes too fast")
	ErrElsewhere = errors.New("another node drives the subscription")
)

// ErrNotCommitted marks an error of Metadata.Commit after which there is nothing to settle.
var ErrNotCommitted = errors.New("nothing was changed")

// Reload reconciles the subscriptions whose metadata entries this node leads, and those that it
// drives. Call it at start and whenever the node gains or loses the leadership of a group.
func (m *Manager) Reload(ctx context.Context) error {
	tenants := make(map[string]string) // by id
	err := m.store.metadata.ListAll(ctx, state.HeadPrefix, func(key string, value []byte, _ uint64) bool {
		head, _ := wake.DecodeSubscription(value) // its reconciliation reports the error
		tenants[strings.TrimPrefix(key, state.HeadPrefix)] = head.Tenant
		return true
	})
	if err != nil {
		return wrap("reload", err)
	}
	m.store.inbox.call(func(s *scheduler) {
		for id, tenant := range tenants {
			s.entry(id).tenant = tenant
		}
		for _, e := range s.entries {
			s.enqueue(e)
		}
	})
	return nil
}

// patrol finds the subscriptions that another node has created, changed or deleted without handing
// them over. An idle subscription has no timer, and the driver would not follow its new streams.
func (m *Manager) patrol() {
	for backoff.Sleep(m.store.inbox.ctx, patrol) == nil {
		versions := make(map[string]uint64) // by id
		err := m.store.metadata.ListAll(m.store.inbox.ctx, state.HeadPrefix, func(key string, _ []byte, version uint64) bool {
			versions[strings.TrimPrefix(key, state.HeadPrefix)] = version
			return true
		})
		if err != nil {
			m.store.options.Log.Debug("subscriptions are listed later", "error", err)
			continue
		}
		m.store.inbox.call(func(s *scheduler) { s.findChanged(versions) })
	}
}

// Stats counts the subscriptions that a node drives.
type Stats struct {
	Driven  int64
	Failed  int64 // subscriptions that cannot do their work
	Skipped int64 // bytes that were trimmed or expired before their ack, since the start
}

// Stats returns the current numbers. It does not wait.
func (m *Manager) Stats() Stats {
	return Stats{Driven: m.store.inbox.driven.Load(), Failed: m.store.inbox.failed.Load(), Skipped: m.store.skipped.Load()}
}

// Keys returns the public keys that verify the signatures of a bucket's webhooks. Errors wrap
// stream.ErrNoBucket.
func (m *Manager) Keys(ctx context.Context, bucket string) (jose.JSONWebKeySet, error) {
	ring, err := m.store.buckets.currentKeys(ctx, bucket)
	if err != nil {
		return jose.JSONWebKeySet{}, err
	}
	return ring.Public(ctx, m.store.options.Now())
}

// TakeOver reconciles a subscription that another node has changed and does not drive. It returns
// ErrElsewhere, wrapped, if this node does not drive it either; the caller then asks the next
// leader. If this node loses the leadership before the reconciliation, it hands the subscription
// over itself.
func (m *Manager) TakeOver(_ context.Context, id string) error {
	if m.store.metadata.Term(Home(id)) == 0 {
		return ErrElsewhere
	}
	m.store.inbox.markUnsettled(id) // the other node may not know the outcome of its change
	m.store.inbox.changed(id)
	return nil
}

// Inherit tells the manager how much memory the metadata entries took when the node started. They
// may have been admitted under a higher limit, or none. So that their subscriptions go on, they may
// grow by half of Limits.Memory, up to twice that limit.
func (m *Manager) Inherit(bytes int64) { m.store.memory.inherited.Store(bytes) }
