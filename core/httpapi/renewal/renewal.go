// Package renewal keeps streams with a sliding TTL from expiring while live readers wait on them.
//
// A read renews a TTL, but a live reader that is up to date makes no reads. So a Keeper reads at
// the tail in its place, once for all readers of a stream on this server.
//
// The package does not know HTTP, or how a store renews a TTL.
package renewal

import (
	"context"
	"sync"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
)

const (
	// perTTL is how often a stream is renewed within its TTL. With three, one renewal may fail.
	perTTL = 3
	// maxRunning limits the renewals in progress. Others wait in the order in which they became
	// due.
	maxRunning = 256
	// minTimeout is the least time that a renewal gets.
	minTimeout = time.Second
)

// Keeper renews the TTLs of the streams that have a Hold. It is safe for concurrent use.
type Keeper struct {
	reader  store.Reader
	longest time.Duration

	mu      sync.Mutex
	holds   map[incarnation]*Hold
	running int
	due     []*Hold
}

type incarnation struct {
	name stream.Name
	id   uint64
}

// Hold is shared by the live readers of one stream.
type Hold struct {
	keeper *Keeper
	of     incarnation
	every  time.Duration

	// Keeper.mu guards the following fields.
	readers int
	timer   *time.Timer
	cancel  context.CancelFunc // ends the renewal in progress; nil without one
}

// New returns a Keeper. longest is how long a live read lasts at most before its client reconnects,
// which also renews the TTL.
func New(reader store.Reader, longest time.Duration) *Keeper {
	return &Keeper{reader: reader, longest: longest, holds: make(map[incarnation]*Hold)}
}

// Hold keeps a stream alive until the caller calls Release once on the result. The caller has just
// read the stream, and got info. The result is nil if the stream needs no renewals.
func (k *Keeper) Hold(name stream.Name, info *stream.Info) *Hold {
	// This compares seconds, because the longest TTLs overflow a Duration.
	if ttl := info.Expiry.TTL; ttl <= 0 || float64(ttl) >= perTTL*k.longest.Seconds() {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	of := incarnation{name, info.ID}
	h := k.holds[of]
	if h == nil {
		h = &Hold{keeper: k, of: of, every: time.Duration(info.Expiry.TTL) * time.Second / perTTL}
		h.timer = time.AfterFunc(h.every, func() { k.onDue(h) })
		k.holds[of] = h
	}
	h.readers++
	return h
}

// Release ends one reader's share of the hold. It does nothing if h is nil.
func (h *Hold) Release() {
	if h == nil {
		return
	}
	k := h.keeper
	k.mu.Lock()
	defer k.mu.Unlock()
	if h.readers--; h.readers > 0 {
		return
	}
	delete(k.holds, h.of)
	h.timer.Stop()
	if h.cancel != nil {
		h.cancel()
	}
}

// onDue queues a renewal, and works through the queue unless maxRunning goroutines already do.
func (k *Keeper) onDue(h *Hold) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.due = append(k.due, h)
	if k.running == maxRunning {
		return
	}
	k.running++
	for len(k.due) > 0 {
		next := k.due[0]
		k.due = k.due[1:]
		if next.readers > 0 {
			k.renew(next)
		}
	}
	k.running--
	k.due = nil
}

// renew reads at the tail of a stream, and schedules the next renewal. The caller holds k.mu, which
// renew releases during the read.
//
// It ignores a failure. The next renewal is the retry, and readers learn of a deletion from the
// change feed.
func (k *Keeper) renew(h *Hold) {
	next := time.Now().Add(h.every)
	ctx, cancel := context.WithTimeout(context.Background(), max(h.every, minTimeout))
	defer cancel()
	h.cancel = cancel
	k.mu.Unlock()
	if page, err := k.reader.Read(ctx, h.of.name, store.ReadRequest{Now: true, Max: 1}); err == nil {
		page.Release()
	}
	k.mu.Lock()
	h.cancel = nil
	if h.readers > 0 {
		h.timer.Reset(time.Until(next))
	}
}
