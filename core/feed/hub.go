package feed

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/stream"
)

// ErrTooManyWaiters means that the hub has reached its limit of watches.
var ErrTooManyWaiters = errors.New("too many readers wait at the tail")

// Options bound a Hub. A zero field takes its default.
type Options struct {
	Watches      int // most watches at a time; default DefaultWatches
	WindowEvents int // newest events that a topic keeps; default 64
	WindowBytes  int // data bytes that a topic keeps; default 256 KiB
	TotalBytes   int // data bytes that all topics keep; default 64 MiB

	// Linger is how long the hub keeps following a stream after its last watch, because long-poll
	// readers return at once. Default: 0.
	Linger time.Duration
}

// DefaultWatches is the default of Options.Watches.
const DefaultWatches = 100_000

func (o Options) withDefaults() Options {
	o.Watches = cmp.Or(o.Watches, DefaultWatches)
	o.WindowEvents = cmp.Or(o.WindowEvents, 64)
	o.WindowBytes = cmp.Or(o.WindowBytes, 256<<10)
	o.TotalBytes = cmp.Or(o.TotalBytes, 64<<20)
	return o
}

const shardCount = 64

// Hub distributes the events of streams to their watches. Methods may be called concurrently.
type Hub struct {
	opts    Options
	seed    maphash.Seed
	shards  [shardCount]shard
	waker   waker
	watches atomic.Int64
	topics  atomic.Int64
	bytes   atomic.Int64
	hints   atomic.Uint64 // published

	lingering atomic.Int64 // topics with a timer

	// onWatch is called, with the shard's lock held, when a stream gets its first watch, and when
	// it has lost its last one and no longer lingers.
	onWatch func(name stream.Name, watched bool)
	// onMiss is called for a hint that is new, but lacks its data or its predecessor.
	onMiss func(stream.Name)
}

type shard struct {
	mu     sync.Mutex
	topics map[stream.Name]*topic
}

// NewHub returns a hub that knows only the events that are passed to it.
func NewHub(opts Options) *Hub {
	h := &Hub{opts: opts.withDefaults(), seed: maphash.MakeSeed(), onWatch: func(stream.Name, bool) {}, onMiss: func(stream.Name) {}}
	for i := range h.shards {
		h.shards[i].topics = make(map[stream.Name]*topic)
	}
	return h
}

// Publish distributes events. Reads must show the changes already. Events of one stream
// must come in order, from one goroutine at a time. Publish keeps the events' Data,
// which must not change. It neither blocks nor runs a watcher's code, and ignores
// events that a Hint has published before.
func (h *Hub) Publish(events []stream.Event) {
	if h.topics.Load() == 0 {
		return
	}
	for i := range events {
		if t := h.lookup(events[i].Name); t != nil && !events[i].Attributes {
			t.publish(&events[i])
		}
	}
}

// Hint publishes another node's event ahead of the local replica, to reduce latency. It drops an
// event that lacks its predecessor or its data, which the replica then publishes or the feed
// rereads. So hints may be late, lost, repeated and out of order.
//
// The change must be committed, and linearizable reads that begin after the call must
// show it. Hint keeps e.Data, which must not change. It neither blocks nor runs a
// watcher's code.
func (h *Hub) Hint(e *stream.Event) {
	if h.topics.Load() == 0 {
		return
	}
	t := h.lookup(e.Name)
	if t == nil {
		return
	}
	switch used, newer := t.hint(e); {
	case used:
		h.hints.Add(1)
	case newer:
		h.onMiss(e.Name)
	}
}

// Hints returns the number of published hints since the start.
func (h *Hub) Hints() uint64 { return h.hints.Load() }

// Wake makes the watches of some streams Stale, because events may be missing. Call it after a
// change of their leader, or after their group's state was replaced as a whole.
func (h *Hub) Wake(which func(stream.Name) bool) {
	for i := range h.shards {
		for _, t := range h.shards[i].list() {
			if which(t.name) {
				t.resync()
			}
		}
	}
}

// WakeStream makes the watches of one stream Stale. Call it after a change that produces no event.
func (h *Hub) WakeStream(name stream.Name) {
	if t := h.lookup(name); t != nil {
		t.resync()
	}
}

// Newest returns the offset after the newest event of a stream. ok is false if the stream has no
// topic, or its topic has had no event.
func (h *Hub) Newest(name stream.Name) (at stream.Offset, ok bool) {
	t := h.lookup(name)
	if t == nil {
		return at, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return stream.Offset{Position: t.last.end, Incarnation: t.last.id}, t.last != last{}
}

// forget drops the events of a stream whose leader has refused their newest offset. After a loss of
// data, they would count as newer than the stream's next events.
func (h *Hub) forget(name stream.Name, refused stream.Offset) {
	t := h.lookup(name)
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last.id == refused.Incarnation && t.last.end == refused.Position {
		t.last = last{}
		t.drop(len(t.window))
		t.invalidate()
	}
}

// IsWatched reports whether a stream has a watch, or lingers.
func (h *Hub) IsWatched(name stream.Name) bool { return h.topics.Load() > 0 && h.lookup(name) != nil }

// eachWatched visits the streams that have watches, or linger, under the same lock as onWatch.
func (h *Hub) eachWatched(visit func(stream.Name)) {
	for i := range h.shards {
		s := &h.shards[i]
		s.mu.Lock()
		for name := range s.topics {
			visit(name)
		}
		s.mu.Unlock()
	}
}

// lacks reports whether a stream is watched, and e may be newer than its newest event.
func (h *Hub) lacks(e *stream.Event) bool {
	t := h.lookup(e.Name)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last.before(e) || t.last.unordered(e)
}

// Watches is the number of open watches.
func (h *Hub) Watches() int { return int(h.watches.Load()) }

// Watch begins to watch a stream, which need not exist. The caller closes the watch.
// The only error wraps ErrTooManyWaiters.
func (h *Hub) Watch(name stream.Name) (*Watch, error) {
	if h.watches.Add(1) > int64(h.opts.Watches) {
		h.watches.Add(-1)
		return nil, fmt.Errorf("%w: --max-waiters allows %d on this server, and all are in use", ErrTooManyWaiters, h.opts.Watches)
	}
	w := &Watch{topic: h.join(name), began: time.Now()}
	w.Mark()
	return w, nil
}

// join adds a watch to the stream's topic. The first one creates it.
func (h *Hub) join(name stream.Name) *topic {
	s := h.shard(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[name]
	if t == nil {
		t = &topic{hub: h, name: name}
		s.topics[name] = t
		h.topics.Add(1)
		h.onWatch(name, true)
	}
	t.watches.Add(1)
	return t
}

func (h *Hub) shard(name stream.Name) *shard {
	return &h.shards[maphash.String(h.seed, string(name))%shardCount]
}

func (h *Hub) lookup(name stream.Name) *topic {
	s := h.shard(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.topics[name]
}

func (s *shard) list() []*topic {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.topics))
}

// maxLingering bounds the topics without watches. Beyond it, a topic is removed with its last
// watch.
const maxLingering = 4096

// leave removes a watch from t. After the last one, the topic lingers or is removed.
func (h *Hub) leave(t *topic) {
	s := h.shard(t.name)
	s.mu.Lock()
	last := t.watches.Add(-1) == 0
	if last {
		t.unwatchedAt = time.Now()
	}
	if last && !t.lingers {
		h.retire(s, t)
	}
	s.mu.Unlock()
	h.watches.Add(-1)
	if last {
		t.clearWindow()
	}
}

// retire removes a topic without watches, or starts its linger timer; s.mu is held.
func (h *Hub) retire(s *shard, t *topic) {
	wait := h.opts.Linger - time.Since(t.unwatchedAt)
	if wait > 0 && h.lingering.Load() < maxLingering {
		t.lingers = true
		h.lingering.Add(1)
		time.AfterFunc(wait, func() { h.onLingerTimer(s, t) })
		return
	}
	delete(s.topics, t.name)
	h.topics.Add(-1)
	h.onWatch(t.name, false)
}

// onLingerTimer retires a lingering topic, unless it is watched again.
func (h *Hub) onLingerTimer(s *shard, t *topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.lingers = false
	h.lingering.Add(-1)
	if t.watches.Load() == 0 {
		h.retire(s, t)
	}
}

// IsTail reports whether the newest event of a stream left it open with this tail. It is false if
// events may be missing, or none has arrived.
func (h *Hub) IsTail(name stream.Name, at stream.Offset) bool {
	t := h.lookup(name)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.version > t.resynced && t.last == last{id: at.Incarnation, end: at.Position, stage: open}
}
