// Package awareness keeps the awareness channels of one server: short-lived messages about a
// stream, such as cursors, which pass from memory to memory. docs/use/presence.md describes what
// clients see, and DESIGN.md gives the reasons.
//
// Invariants:
//   - nothing here changes a stream. The only access to one is a lookup of whether it exists;
//   - a channel gives each message a position above all that it has shown to any reader. So a
//     reader that stays with one server gets each message once, unless it falls behind the retained
//     ones;
//   - every position is valid on every server;
//   - channels and retained messages are bounded, and charged to the clients that cause them.
//
// The package does not know HTTP, NATS or the access policy.
package awareness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
	"unicode/utf8"

	"ursula/core/base/fair"
	"ursula/core/base/lru"
	"ursula/core/base/stats"
	"ursula/core/feed"
	"ursula/core/stream"
)

// Limits that other packages need.
const (
	MaxName     = 64       // bytes of a channel's name
	MaxMessage  = 64 << 10 // bytes
	MaxChannels = 1 << 15  // limit on the channels in use on one server
)

const (
	maxRetained = 64 << 20 // bytes of all channels' messages

	retention        = 30 * time.Second
	minimalRetention = time.Second // retention when maxRetained is reached
	linger           = time.Minute // how long an unused channel stays
	sweepInterval    = 5 * time.Second

	// trustFor is how long the result of looking up a stream is reused.
	trustFor = 2 * time.Second
)

// Errors of a Hub. It also returns those of Options.Head.
var (
	ErrName    = fmt.Errorf("the name of an awareness channel has 1 to %d bytes of UTF-8", MaxName)
	ErrUnknown = errors.New("awareness channel not found")
	ErrLimit   = errors.New("awareness limit reached")

	errRate     = fmt.Errorf("%w: a client may send %d messages a second to a channel", ErrLimit, rate)
	errChannels = fmt.Errorf("%w: this server has as many channels as it may", ErrLimit)
	errMemory   = fmt.Errorf("%w: this server retains as many messages as it may", ErrLimit)
)

// Key names a channel.
type Key struct {
	Stream  stream.Name
	Channel string
}

// CheckName returns ErrName unless a channel may have this name.
func CheckName(name string) error {
	if name == "" || len(name) > MaxName || !utf8.ValidString(name) {
		return ErrName
	}
	return nil
}

// Feed reports deletions. *feed.Feed implements it.
type Feed interface {
	Follow(feed.Consumer) *feed.Follower
}

// Options configure a Hub. Head is required.
type Options struct {
	Head func(context.Context, stream.Name) (stream.Info, error) // looks up a stream linearizably
	// Feed is optional. Without it, only the next lookup of a stream notices its deletion.
	Feed Feed

	Retained int64            // bytes of all channels' messages; default 64 MiB
	Now      func() time.Time // the clock of positions; default time.Now

	channels int64 // a lower limit, for tests
}

// Hub holds the channels of one server. Its methods may be called concurrently. It runs no
// goroutine, and its timer stops when the last channel has expired.
type Hub struct {
	head      func(context.Context, stream.Name) (stream.Info, error)
	now       func() time.Time
	deletions *deletions
	known     *lru.Cache[Key, creation]
	count     Stats

	mu        sync.Mutex // also held for every use of the budgets, and so during evictions
	bus       Bus
	documents map[stream.Name]*document
	channels  *fair.Budget
	retained  *fair.Budget // bytes
	evicted   []interface{ drop() }
	sweeping  bool      // the timer of sweep is set
	reclaimed time.Time // when messages were last dropped for lack of memory
}

// New returns a hub without channels, and without other servers until Connect is called.
func New(o Options) *Hub {
	o.channels, o.Retained = cmp.Or(o.channels, MaxChannels), cmp.Or(o.Retained, maxRetained)
	if o.Now == nil {
		o.Now = time.Now
	}
	h := &Hub{
		head: o.Head, now: o.Now, known: lru.New[Key, creation](maxKnown), bus: standaloneBus{},
		documents: make(map[stream.Name]*document), channels: fair.New(o.channels), retained: fair.New(o.Retained),
	}
	h.deletions = newDeletions(h, o.Feed)
	return h
}

// Post sends a message to the readers of a channel on all servers, and returns its position. It
// copies data, which must have at most MaxMessage bytes.
func (h *Hub) Post(ctx context.Context, client string, key Key, data []byte) (position uint64, err error) {
	err = h.use(ctx, client, key, trustFor, func(c *channel, now time.Time) (err error) {
		position, err = c.post(client, data, now)
		return err
	})
	return position, err
}

// TryPost is Post for callers that must not block. It returns false, and sends nothing, if Post
// would block or fail.
func (h *Hub) TryPost(client string, key Key, data []byte) (position uint64, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d, now := h.documents[key.Stream], time.Now()
	if !d.isTrusted(now, trustFor) || d.channels[key.Channel] == nil {
		return 0, false
	}
	position, err := d.channels[key.Channel].post(client, data, now)
	return position, err == nil
}

// Position returns the position after a channel's newest message.
func (h *Hub) Position(ctx context.Context, client string, key Key) (position uint64, err error) {
	err = h.use(ctx, client, key, 0, func(c *channel, _ time.Time) error {
		position = c.last
		return nil
	})
	return position, err
}

// use calls do with a channel, and with h.mu held. It first looks up the stream, unless that was
// done within trust.
func (h *Hub) use(ctx context.Context, client string, key Key, trust time.Duration, do func(*channel, time.Time) error) error {
	defer h.deletions.adjust()
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.documents[key.Stream]
	if !d.isTrusted(time.Now(), trust) {
		var err error
		if d, err = h.lookUp(ctx, key.Stream); err != nil {
			return err
		}
	}
	now := time.Now()
	c, err := d.open(client, key.Channel, now)
	if err == nil {
		err = do(c, now)
	}
	if errors.Is(err, ErrLimit) {
		h.count.Refused.Add(1)
	}
	return err
}

// lookUp returns the document of a stream that exists now. It releases h.mu while it waits.
func (h *Hub) lookUp(ctx context.Context, name stream.Name) (*document, error) {
	began := time.Now()
	h.mu.Unlock()
	info, err := h.head(ctx, name)
	h.mu.Lock()
	if errors.Is(err, stream.ErrGone) {
		err = stream.ErrNotFound
	}
	d := h.documents[name]
	if d != nil && (err == nil && d.id < info.ID || errors.Is(err, stream.ErrNotFound) && !d.verified.After(began)) {
		d.drop()
		d = nil
	}
	if err != nil {
		return nil, err
	}
	if d == nil {
		d = &document{hub: h, name: name, id: info.ID, channels: make(map[string]*channel)}
	}
	if began.After(d.verified) {
		d.verified = began
	}
	return d, nil
}

// grow adds n to a claim. If the budget is exhausted, it first evicts the claims of larger users.
// h.mu is held.
func (h *Hub) grow(claim *fair.Claim, n int64) bool {
	if claim.GrowOrEvict(n) {
		return true
	}
	for _, victim := range h.evicted {
		victim.drop()
	}
	h.evicted = nil
	return claim.TryGrow(n)
}

// scheduleSweep sets the timer of sweep, unless it is set. h.mu is held.
func (h *Hub) scheduleSweep() {
	if !h.sweeping {
		h.sweeping = true
		time.AfterFunc(sweepInterval, h.sweep)
	}
}

// sweep drops old messages and unused channels.
func (h *Hub) sweep() {
	defer h.deletions.adjust()
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	for _, d := range h.documents {
		d.sweep(now)
	}
	h.sweeping = false
	if len(h.documents) > 0 {
		h.scheduleSweep()
	}
}

// reclaim frees memory by dropping the messages older than minimalRetention, at most once per that
// interval. h.mu is held.
func (h *Hub) reclaim(now time.Time) {
	if now.Sub(h.reclaimed) < minimalRetention {
		return
	}
	h.reclaimed = now
	for _, d := range h.documents {
		for _, c := range d.channels {
			c.trim(now, minimalRetention)
		}
	}
}

// Stats describe a Hub. The counters begin at its start.
type Stats struct {
	Posted   stats.Counter // messages of this server's clients
	Received stats.Counter // messages from other servers
	Refused  stats.Counter // requests that failed with ErrLimit
	// Dropped counts the messages that could not be sent to other servers, or arrived damaged or
	// while memory was full.
	Dropped stats.Counter

	Channels int64
	Bytes    int64 // memory of the retained messages
}

// Stats returns the hub's statistics.
func (h *Hub) Stats() Stats {
	s := stats.Snapshot(&h.count)
	s.Channels, s.Bytes = h.channels.Size()-h.channels.Free(), h.retained.Size()-h.retained.Free()
	return s
}
