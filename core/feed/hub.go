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

	// Linger is how long the hub goes on following a stream after its last watch: readers that
	// poll come back at once. Default: not at all.
	Linger time.Duration

	// Watched, if not nil, is called when a stream gets its first watch, and when it has lost its
	// last one and does not linger any more. Calls about one stream are serial. The last one has the
	// current state; earlier changes may be left out. It must not wait, and may call the hub.
	Watched func(name stream.Name, watched bool)

	// Missed, if not nil, is called by Hint about a watched stream of which it cannot use an event,
	// because an earlier one or the data is missing. It must not wait.
	Missed func(stream.Name)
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

// Hub distributes the events of streams to their watches. Methods may be called
// concurrently.
type Hub struct {
	opts    Options
	seed    maphash.Seed
	shards  [shardCount]shard
	watches atomic.Int64
	topics  atomic.Int64
	bytes   atomic.Int64
	hints   atomic.Uint64 // published
	waker   *waker

	lingering atomic.Int64 // topics with a timer
}

type shard struct {
	mu       sync.Mutex
	topics   map[stream.Name]*topic
	notifier notifier
}

// NewHub returns a hub. The caller closes it.
func NewHub(opts Options) *Hub {
	h := &Hub{opts: opts.withDefaults(), seed: maphash.MakeSeed(), waker: newWaker()}
	for i := range h.shards {
		h.shards[i].topics = make(map[stream.Name]*topic)
	}
	return h
}

// Close stops the hub's goroutine. Later events may not wake their watches.
func (h *Hub) Close() { h.waker.close() }

// Publish distributes events. Reads must show the changes already. Events of one stream
// must come in order, from one goroutine at a time. Publish keeps the events' Data,
// which must not change. It neither blocks nor runs a watcher's code, and ignores
// events that a Hint has published before.
func (h *Hub) Publish(events []stream.Event) {
	if h.topics.Load() == 0 {
		return
	}
	for i := range events {
		if t := h.lookup(events[i].Name); t != nil {
			t.publish(&events[i])
		}
	}
}

// WakeAll makes all watches Stale, because events may be missing. Call it after a
// group's state was replaced as a whole.
func (h *Hub) WakeAll() { h.Wake(func(stream.Name) bool { return true }) }

// Wake does the same for some streams. Call it after a change of their leader.
func (h *Hub) Wake(which func(stream.Name) bool) {
	for i := range h.shards {
		for _, t := range h.shards[i].list() {
			if which(t.name) {
				t.resync()
			}
		}
	}
}

// WakeStream makes the watches of one stream Stale. Call it after a change of which no event comes.
func (h *Hub) WakeStream(name stream.Name) {
	if t := h.lookup(name); t != nil {
		t.resync()
	}
}

// Newest returns the offset behind the newest event of a stream. ok is false if none came since the
// stream has been watched or lingers.
func (h *Hub) Newest(name stream.Name) (at stream.Offset, ok bool) {
	t := h.lookup(name)
	if t == nil {
		return at, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return stream.Offset{Position: t.last.end, Incarnation: t.last.id}, t.last != last{}
}

// IsWatched reports whether a stream has a watch, or lingers.
func (h *Hub) IsWatched(name stream.Name) bool { return h.topics.Load() > 0 && h.lookup(name) != nil }

// Watched returns the names of the streams that have watches, or linger.
func (h *Hub) Watched() (names []stream.Name) {
	for i := range h.shards {
		for _, t := range h.shards[i].list() {
			names = append(names, t.name)
		}
	}
	return names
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
	s := h.shard(name)
	t, first := s.join(h, name)
	w := &Watch{topic: t, began: time.Now()}
	w.Mark()
	if first {
		h.tell(s, name)
	}
	return w, nil
}

// join adds a watch to the stream's topic. The first one creates it.
func (s *shard) join(h *Hub, name stream.Name) (t *topic, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t = s.topics[name]
	if t == nil {
		t, first = &topic{hub: h, name: name}, true
		s.topics[name] = t
		h.topics.Add(1)
	}
	t.watches.Add(1)
	return t, first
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
