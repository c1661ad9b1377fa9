// Package monitored tells whether an object store works for this process.
//
// It watches the calls that others make. Reads, writes and deletions are judged separately,
// because a policy can deny one kind and allow the others. The store is failing when one kind has
// failed for five seconds without a success. It is recovering from the first success until it has
// worked for 30 seconds, and each relapse within an hour doubles that time.
//
// Probes settle what other calls leave open. They are sent only after a failure or on request,
// so a store that works gets no additional requests.
package monitored

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"ursula/core/objstore"
)

// Options configure a Store. All are optional.
type Options struct {
	// NotFound is called with each key that a read did not find. It must not block.
	NotFound func(key string)
	// Conflict is called with the key of each conditional write that lost. It must not block.
	Conflict func(key string)
}

// Store passes all calls to another store unchanged, and records their outcomes.
type Store struct {
	of      objstore.Conditional
	options Options
	history history
}

var _ objstore.Conditional = (*Store)(nil)

// New returns a Store that watches b.
func New(b objstore.Conditional, o Options) *Store {
	if o.NotFound == nil {
		o.NotFound = func(string) {}
	}
	if o.Conflict == nil {
		o.Conflict = func(string) {}
	}
	return &Store{of: b, options: o}
}

// Status describes the store now. It does not wait.
func (b *Store) Status() Status { return b.history.status(time.Now()) }

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	return b.watch(ctx, writes, key, func() error { return b.of.Put(ctx, key, parts...) })
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = b.watch(ctx, reads, key, func() error { n, err = b.of.Get(ctx, key, dst, offset); return err })
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (o objstore.Object, err error) {
	err = b.watch(ctx, reads, key, func() error { o, err = b.of.Stat(ctx, key); return err })
	return o, err
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	return b.watch(ctx, deletions, key, func() error { return b.of.Delete(ctx, key) })
}

// Create implements objstore.Conditional.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (v objstore.Version, err error) {
	err = b.watch(ctx, writes, key, func() error { v, err = b.of.Create(ctx, key, parts...); return err })
	return v, err
}

// Replace implements objstore.Conditional.
func (b *Store) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (v objstore.Version, err error) {
	err = b.watch(ctx, writes, key, func() error { v, err = b.of.Replace(ctx, key, old, parts...); return err })
	return v, err
}

// Read implements objstore.Conditional.
func (b *Store) Read(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, err error) {
	err = b.watch(ctx, reads, key, func() error { content, v, err = b.of.Read(ctx, key, limit); return err })
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (b *Store) ReadAged(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, age time.Duration, err error) {
	err = b.watch(ctx, reads, key, func() error { content, v, age, err = b.of.ReadAged(ctx, key, limit); return err })
	return content, v, age, err
}

// List implements objstore.Store. Listings are not judged: neither appends nor reads need them.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return b.of.List(ctx, prefix)
}

// leastWait is how long a call must have lasted for its cancellation to count as a failure.
const leastWait = time.Second

func (b *Store) watch(ctx context.Context, k kind, key string, call func() error) error {
	began := time.Now()
	err := call()
	failure := err
	switch {
	case err == nil, err == io.EOF, errors.Is(err, objstore.ErrTooLarge):
		failure = nil
	case errors.Is(err, objstore.ErrNotFound):
		failure = nil
		b.options.NotFound(key)
	case errors.Is(err, objstore.ErrConflict):
		failure = nil
		b.options.Conflict(key)
	case errors.Is(err, objstore.ErrKey), ctx.Err() != nil && time.Since(began) < leastWait:
		return err // says nothing about the store
	}
	b.history.record(k, began, time.Now(), failure)
	return err
}

const (
	probeEvery   = 2 * time.Second
	probeTimeout = 10 * time.Second // for each call
)

// Probes say when and how a store is probed. Both functions are required and must not block.
type Probes struct {
	// Wanted reports whether somebody needs proof that the store works although no call has failed.
	Wanted func() bool
	// Writable reports whether probes may write and delete an object under check/.
	Writable func() bool
	// ReadKey is the key that probes read. The object need not exist.
	ReadKey string
}

// Probe calls the store while a failure is unresolved or proof is wanted, until ctx ends.
func (b *Store) Probe(ctx context.Context, p Probes) {
	tick := time.NewTicker(probeEvery)
	defer tick.Stop()
	key := probeKey()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !b.history.inDoubt() && !p.Wanted() {
			continue
		}
		if p.Writable() {
			_ = within(ctx, func(ctx context.Context) error { return b.Put(ctx, key, []byte("probe")) })
			// Some stores limit writes to one key. The key is kept if the object may still be there,
			// so that denied deletions leave only one behind.
			if within(ctx, func(ctx context.Context) error { return b.Delete(ctx, key) }) == nil {
				key = probeKey()
			}
		}
		_ = within(ctx, func(ctx context.Context) error { _, err := b.Stat(ctx, p.ReadKey); return err })
	}
}

func probeKey() string { return "check/" + rand.Text() + ".txt" }

func within(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return call(ctx)
}

const (
	// failAfter is how long calls of one kind must fail before the store is failing.
	failAfter = 5 * time.Second
	// verifiedFor is how long a successful write proves that the store works. It is shorter than
	// failAfter, so in an outage for everybody no process is verified while another one is failing.
	verifiedFor = 4 * time.Second
	// firstHold is how long a store is recovering. It is longer than the breaker's longest pause,
	// so after an outage for everybody no process has recovered while another one is still failing.
	firstHold   = 30 * time.Second
	longestHold = 16 * time.Minute
	// forgetAfter is how long a store must work until a failure is no longer a relapse.
	forgetAfter = time.Hour
)

// Status describes a store. The zero value says that no failure is known.
type Status struct {
	Failure    error     // the latest error if the store is failing, otherwise nil
	Since      time.Time // when it began to fail
	Recovering bool      // it works again, but not for long yet
	Verified   bool      // it is neither failing nor recovering, and has just accepted a write
}

// kind is a kind of call that a store can deny by itself.
type kind int

const (
	writes kind = iota
	reads
	deletions
	kinds
)

// streak is a series of failed calls of one kind.
type streak struct {
	first, last time.Time
	err         error // nil: the last call succeeded
}

func (s streak) failing() bool { return s.err != nil && s.last.Sub(s.first) >= failAfter }

// history derives a Status from the outcomes of calls.
type history struct {
	mu        sync.Mutex
	streaks   [kinds]streak
	succeeded [kinds]time.Time // when the latest successful call began
	recovered time.Time        // when the store last stopped failing
	hold      time.Duration    // how long it is recovering from then on
}

// record adds the outcome of a call. Calls overlap: an outcome does not count if it contradicts
// that of a call that began later.
func (h *history) record(k kind, began, now time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s, wasFailing := &h.streaks[k], h.failing() != nil
	switch {
	case err != nil && began.Before(h.succeeded[k]), err == nil && s.err != nil && began.Before(s.first):
		return
	case err == nil:
		*s = streak{}
		if began.After(h.succeeded[k]) {
			h.succeeded[k] = began
		}
	case s.err == nil:
		*s = streak{now, now, err}
	default:
		s.last, s.err = now, err
	}
	switch isFailing := h.failing() != nil; {
	case wasFailing && !isFailing:
		h.recovered = now
	case !wasFailing && isFailing && now.Sub(h.recovered) < forgetAfter:
		h.hold = min(2*h.hold, longestHold)
	case !wasFailing && isFailing:
		h.hold = firstHold
	}
}

// failing returns the streak that makes the store failing, or nil. h.mu is held.
func (h *history) failing() *streak {
	for k := range h.streaks {
		if h.streaks[k].failing() {
			return &h.streaks[k]
		}
	}
	return nil
}

// inDoubt reports whether the last call of some kind failed.
func (h *history) inDoubt() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.anyFailed()
}

func (h *history) anyFailed() bool {
	return slices.ContainsFunc(h.streaks[:], func(s streak) bool { return s.err != nil })
}

func (h *history) status(now time.Time) Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.failing(); s != nil {
		return Status{Failure: s.err, Since: s.first}
	}
	if now.Sub(h.recovered) < h.hold {
		return Status{Recovering: true}
	}
	return Status{Verified: !h.anyFailed() && now.Sub(h.succeeded[writes]) < verifiedFor}
}
