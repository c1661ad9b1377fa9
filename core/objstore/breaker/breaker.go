// Package breaker spares an object store that refuses or hangs, and the callers who
// would wait for it.
//
// At most 64 calls are under way. After three in a row without an answer all calls fail at
// once, except for a probe now and then: the next call after a pause that grows to 15 s.
// The first probe with an answer ends this. A store that is down for five minutes therefore
// gets fewer than 100 calls, however many readers there are.
//
// An error such as objstore.ErrNotFound is an answer. Only what the port calls unavailable is
// none, and a call that ended with its context after a second or later. The package does not
// repeat calls, and does not know what they are for.
package breaker

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
)

// Store passes calls on to another store while that answers. Errors of calls that it does
// not pass on wrap objstore.ErrUnavailable and say since when and why.
type Store struct {
	of     objstore.Conditional
	slots  chan struct{} // one element for each call under way, probes apart
	health health
}

var _ objstore.Conditional = (*Store)(nil)

// New returns a Store in front of b. A nil logger discards.
func New(b objstore.Conditional, log *slog.Logger) *Store {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &Store{
		of: b, slots: make(chan struct{}, mostCalls),
		health: health{log: log, spell: newSpell(), pauses: backoff.Backoff{Schedule: backoff.Schedule{Longest: longestPause}}},
	}
}

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	return b.pass(ctx, func() error { return b.of.Put(ctx, key, parts...) })
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = b.pass(ctx, func() error { n, err = b.of.Get(ctx, key, dst, offset); return err })
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (o objstore.Object, err error) {
	err = b.pass(ctx, func() error { o, err = b.of.Stat(ctx, key); return err })
	return o, err
}

// Delete implements objstore.Store.
func (b *Store) Delete(ctx context.Context, key string) error {
	return b.pass(ctx, func() error { return b.of.Delete(ctx, key) })
}

// Create implements objstore.Conditional.
func (b *Store) Create(ctx context.Context, key string, parts ...[]byte) (v objstore.Version, err error) {
	err = b.pass(ctx, func() error { v, err = b.of.Create(ctx, key, parts...); return err })
	return v, err
}

// Replace implements objstore.Conditional.
func (b *Store) Replace(ctx context.Context, key string, old objstore.Version, parts ...[]byte) (v objstore.Version, err error) {
	err = b.pass(ctx, func() error { v, err = b.of.Replace(ctx, key, old, parts...); return err })
	return v, err
}

// Read implements objstore.Conditional.
func (b *Store) Read(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, err error) {
	err = b.pass(ctx, func() error { content, v, err = b.of.Read(ctx, key, limit); return err })
	return content, v, err
}

// ReadAged implements objstore.Conditional.
func (b *Store) ReadAged(ctx context.Context, key string, limit int64) (content []byte, v objstore.Version, age time.Duration, err error) {
	err = b.pass(ctx, func() error { content, v, age, err = b.of.ReadAged(ctx, key, limit); return err })
	return content, v, age, err
}

// List implements objstore.Store. The call ends with the first object: the loop may call the
// store, too.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		c, err := b.begin(ctx)
		if err != nil {
			yield(objstore.Object{}, err)
			return
		}
		for object, err := range b.of.List(ctx, prefix) {
			c.end(ctx, err)
			if !yield(object, err) {
				return
			}
		}
		c.end(ctx, nil)
	}
}

func (b *Store) pass(ctx context.Context, send func() error) error {
	c, err := b.begin(ctx)
	if err != nil {
		return err
	}
	err = send()
	c.end(ctx, err)
	return err
}

const (
	mostCalls = 64          // under way at a time
	leastWait = time.Second // a call that its caller ends sooner says nothing about the store
)

// call is one that the store gets.
type call struct {
	of    *Store
	spell *spell // in which it began
	probe bool
	begun time.Time
	ended bool
}

// begin waits until a call may be sent, or returns why it must not be.
func (b *Store) begin(ctx context.Context) (*call, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	s, probe, err := b.health.admit(time.Now())
	if err != nil {
		return nil, err
	}
	if !probe {
		if err := b.acquire(ctx, s); err != nil {
			return nil, err
		}
	}
	return &call{of: b, spell: s, probe: probe, begun: time.Now()}, nil
}

// acquire waits for a slot while the spell lasts.
func (b *Store) acquire(ctx context.Context, s *spell) error {
	select {
	case <-s.over:
		return s.refusal
	case <-ctx.Done():
		return ctx.Err()
	case b.slots <- struct{}{}:
	}
	select {
	case <-s.over: // at the same time
		<-b.slots
		return s.refusal
	default:
		return nil
	}
}

// end notes the outcome of a call. Only the first one of a call counts.
func (c *call) end(ctx context.Context, err error) {
	if c.ended {
		return
	}
	c.ended = true
	c.of.health.note(c.spell, judge(ctx, err, time.Since(c.begun)), err)
	if !c.probe {
		<-c.of.slots
	}
}

// verdict is what the outcome of a call says about the store.
type verdict int

const (
	nothing verdict = iota
	answers
	fails
)

func judge(ctx context.Context, err error, took time.Duration) verdict {
	switch {
	case errors.Is(err, objstore.ErrKey): // never sent
		return nothing
	case !errors.Is(err, objstore.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled):
		return answers
	case ctx.Err() != nil && took < leastWait:
		return nothing
	}
	return fails
}

const (
	mostFailures = 3                // in a row, until calls are refused
	longestPause = 15 * time.Second // between probes
)

// health says whether calls may be sent to the store.
type health struct {
	log *slog.Logger

	mu       sync.Mutex
	spell    *spell
	failures int       // in a row
	since    time.Time // of the first of them

	// While calls are refused:
	refusal error // nil at other times
	pauses  backoff.Backoff
	probeAt time.Time
	probing bool
}

// spell is a time in which calls are sent, or one in which they are refused. The outcome of
// a call counts in the spell in which the call began: what a call from before an outage says
// late is no news.
type spell struct {
	over    chan struct{} // closed at its end
	refusal error         // of the calls that still wait then
}

func newSpell() *spell { return &spell{over: make(chan struct{})} }

// admit returns the present spell, or the refusal of a call. While calls are refused, one
// call at a time is admitted as a probe.
func (h *health) admit(now time.Time) (s *spell, probe bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.refusal == nil {
		return h.spell, false, nil
	}
	if h.probing || now.Before(h.probeAt) {
		return nil, false, h.refusal
	}
	h.probing = true
	return h.spell, true, nil
}

// note counts the outcome of a call that began in s.
func (h *health) note(s *spell, v verdict, err error) {
	h.mu.Lock()
	changed, since := s == h.spell && h.count(v, err), h.since
	h.mu.Unlock()
	switch {
	case changed && v == answers:
		h.log.Info("object store: it answers again", "after", time.Since(since).Round(time.Second))
	case changed:
		h.log.Warn("object store: unavailable; calls fail at once until it answers", "error", err)
	}
}

// count reports whether another spell begins.
func (h *health) count(v verdict, err error) bool {
	h.probing = false
	before := h.refusal
	switch v {
	case answers:
		h.failures, h.refusal = 0, nil
		h.pauses.Reset()
	case fails:
		h.fail(time.Now(), err)
	}
	if (before == nil) == (h.refusal == nil) {
		return false
	}
	h.spell.refusal = h.refusal
	close(h.spell.over)
	h.spell = newSpell()
	return true
}

func (h *health) fail(now time.Time, err error) {
	if h.failures++; h.failures == 1 {
		h.since = now
	}
	if h.failures >= mostFailures {
		h.refusal = fmt.Errorf("%w since %s: %v", objstore.ErrUnavailable, h.since.UTC().Format(time.RFC3339), err)
		h.probeAt = now.Add(h.pauses.Next())
	}
}
