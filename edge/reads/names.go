package reads

import (
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/stream"
)

// maxNames bounds the streams that are remembered for each purpose.
const maxNames = 1 << 16

// deletions tracks the streams that were recently deleted or have expired. It is a feed.Consumer.
type deletions struct {
	mu     sync.Mutex
	known  map[stream.Name]deletion
	forgot time.Time // when a deletion that may still matter was last dropped or missed
}

// deletion records that the incarnations up to id were deleted or have expired.
type deletion struct {
	id uint64
	at time.Time
}

// deletionRetention is the minimum time for which a deletion is remembered.
const deletionRetention = 2 * time.Minute

// anyIncarnation stands for an unknown incarnation.
const anyIncarnation = math.MaxUint64

// Changed implements feed.Consumer.
func (e *deletions) Changed(change *stream.Event) { e.add(change.Name, change.ID) }

// Gap implements feed.Consumer: the object store is not used until leaders have confirmed its
// contents again.
func (e *deletions) Gap() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.forgot = time.Now()
}

func (e *deletions) add(name stream.Name, id uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if len(e.known) >= maxNames {
		e.forget(now)
	}
	if e.known == nil {
		e.known = make(map[stream.Name]deletion)
	}
	if known := e.known[name]; now.Sub(known.at) <= deletionRetention {
		id = max(id, known.id)
	}
	e.known[name] = deletion{id, now}
}

func (e *deletions) forget(now time.Time) {
	for name, known := range e.known {
		if now.Sub(known.at) > deletionRetention {
			delete(e.known, name)
		}
	}
	if len(e.known) >= maxNames {
		e.known, e.forgot = nil, now
	}
}

// has reports whether an incarnation is known to be deleted. ago is the age of the caller's
// evidence that it existed.
func (e *deletions) has(name stream.Name, id uint64, ago time.Duration) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	known, ok := e.known[name]
	return ok && id <= known.id && time.Since(known.at) <= max(deletionRetention, ago)
}

// since returns the time from which all deletions are known. It leaves a margin, so that none of
// them expires during a read.
func (e *deletions) since() time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	if kept := time.Now().Add(-deletionRetention / 2); kept.After(e.forgot) {
		return kept
	}
	return e.forgot
}

// openStreams tracks the streams that were open at their last read. The archive cannot answer most
// reads of them.
type openStreams struct {
	mu    sync.Mutex
	names map[stream.Name]uint64 // incarnation, or 0 if it has a sliding TTL
}

func (o *openStreams) has(name stream.Name) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, ok := o.names[name]
	return ok
}

// hasWithoutTTL reports whether an incarnation is open and has no sliding TTL.
func (o *openStreams) hasWithoutTTL(name stream.Name, id uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return id != 0 && o.names[name] == id
}

func (o *openStreams) note(name stream.Name, info *stream.Info) {
	id := info.CurrentIncarnation()
	if info.Expiry.TTL >= 0 {
		id = 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if info.Closed {
		delete(o.names, name)
		return
	}
	if o.names == nil || len(o.names) >= maxNames {
		o.names = make(map[stream.Name]uint64)
	}
	o.names[name] = id
}

// recentChanges tracks the streams that this edge's clients have changed, by hash of the name,
// because the archive may still have an earlier incarnation. A hash collision causes extra requests
// to nodes, but never a wrong answer.
type recentChanges struct {
	seed maphash.Seed
	last [1 << 16]atomic.Pointer[change]
}

// change is the latest change among the names that share a hash.
type change struct {
	name stream.Name
	id   uint64    // incarnation of the name, or a later one
	at   time.Time // other names with this hash may have changed until then

	// unknown is the time of the last change without a known incarnation. It may have been a trim,
	// which the archive lacks although a later append finds the same incarnation.
	unknown time.Time
}

func newRecentChanges() *recentChanges { return &recentChanges{seed: maphash.MakeSeed()} }

func (c *recentChanges) of(name stream.Name) *atomic.Pointer[change] {
	return &c.last[maphash.String(c.seed, string(name))%uint64(len(c.last))]
}

// note remembers a change of a stream whose incarnation is known, or anyIncarnation.
func (c *recentChanges) note(name stream.Name, id uint64) {
	for place := c.of(name); ; {
		last := place.Load()
		if id != anyIncarnation && last != nil && last.name == name && last.id == id {
			return
		}
		next := &change{name: name, id: id, at: time.Now()}
		if id == anyIncarnation {
			next.unknown = next.at
		} else if last != nil {
			next.unknown = last.unknown
		}
		if place.CompareAndSwap(last, next) {
			return
		}
	}
}

// allows reports whether an incarnation that was confirmed at the given time can be served without
// hiding a client's own change.
func (c *recentChanges) allows(name stream.Name, id uint64, at time.Time) bool {
	last := c.of(name).Load()
	return last == nil || last.name == name && last.id <= id && !at.Before(last.unknown) || !at.Before(last.at)
}
