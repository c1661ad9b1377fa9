package feed

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"ursula/core/base/dirty"
	"ursula/core/stream"
)

// Key selects the changes that a follower wants. It is a hash, so it may select a few others too.
// The two lowest bits are its kind. Keys are part of the wire format.
type Key uint64

const (
	kindWatch  Key = iota // a stream with live readers, whose events also come over the bus
	kindStream            // a stream
	kindPrefix            // all names that begin with a prefix that is empty or ends with a slash
	kindGlobal            // Deletions, everything, and partial keys
	kinds
)

const (
	// Deletions selects the deletion and the expiry of every stream.
	Deletions = kindGlobal
	// everything replaces the keys of a session that exceeds maxKeys.
	everything = kinds + kindGlobal
)

// Stream returns the key of one stream, which need not exist.
func Stream(name stream.Name) Key { return keyOf(string(name), kindStream) }

// Prefix returns a key for all streams whose name, "bucket/path", begins with prefix.
func Prefix(prefix string) Key {
	switch {
	case prefix == "" || strings.HasSuffix(prefix, "/"):
		return keyOf(prefix, kindPrefix)
	case len(prefix) < minPartial:
		return keyOf("", kindPrefix)
	}
	return partialKey(prefix[:min(len(prefix), maxPartial)])
}

// Attributes returns a key for the changes of attributes of the streams that Prefix selects. No
// other key selects them.
func Attributes(prefix string) Key { return Prefix(prefix) ^ attributesBit }

// attributesBit is a bit of the hash, so such a key has the kind of its prefix.
const attributesBit Key = 1 << 63

// A partial key is that of a prefix which ends inside a segment. The bits above its kind are the
// prefix's length.
const (
	minPartial = 2 // the lengths 0 and 1 are Deletions and everything
	maxPartial = 1<<11 - 1
)

func partialKey(prefix string) Key {
	return keyOf(prefix, kindGlobal)&^(maxPartial*kinds) | Key(len(prefix))*kinds
}

// partial returns the length of a partial key's prefix, and 0 for other keys.
func (k Key) partial() int {
	if n := int(k / kinds & maxPartial); k%kinds == kindGlobal && n >= minPartial {
		return n
	}
	return 0
}

func keyOf(s string, kind Key) Key { return Key(xxhash.Sum64String(s))&^(kinds-1) | kind }

// table finds who follows an event with one lookup for each segment of the name, and one for each
// length of partial keys, however many keys there are. Its owner locks it.
type table[T comparable] struct {
	byKey    map[Key][]T
	byKind   [kinds]int
	byLength []int32 // counts partial keys
}

func (t *table[T]) len() int { return t.byKind[0] + t.byKind[1] + t.byKind[2] + t.byKind[3] }

func (t *table[T]) add(k Key, who T) {
	if t.byKey == nil {
		t.byKey = make(map[Key][]T)
	}
	t.byKey[k] = append(t.byKey[k], who)
	t.byKind[k%kinds]++
	if n := k.partial(); n > 0 {
		t.byLength = append(t.byLength, make([]int32, max(0, n+1-len(t.byLength)))...)
		t.byLength[n]++
	}
}

// remove undoes one add.
func (t *table[T]) remove(k Key, who T) {
	t.byKey[k] = slices.DeleteFunc(t.byKey[k], func(other T) bool { return other == who })
	if len(t.byKey[k]) == 0 {
		delete(t.byKey, k)
	}
	t.byKind[k%kinds]--
	if n := k.partial(); n > 0 {
		t.byLength[n]--
	}
}

// match calls found once for each key that selects e, and each of its followers.
func (t *table[T]) match(e *stream.Event, found func(T, Key)) {
	try := func(k Key) {
		if e.Attributes && k != everything {
			k ^= attributesBit
		}
		for _, who := range t.byKey[k] {
			found(who, k)
		}
	}
	name := string(e.Name)
	if t.byKind[kindWatch]+t.byKind[kindStream] > 0 {
		k := keyOf(name, kindWatch)
		try(k)
		try(k | kindStream)
	}
	if t.byKind[kindPrefix] > 0 {
		for end := range len(name) + 1 {
			if end == 0 || name[end-1] == '/' {
				try(keyOf(name[:end], kindPrefix))
			}
		}
	}
	if t.byKind[kindGlobal] > 0 {
		try(everything)
		if e.Gone {
			try(Deletions)
		}
		for n, keys := range t.byLength[:min(len(t.byLength), len(name)+1)] {
			if keys > 0 {
				try(partialKey(name[:n]))
			}
		}
	}
}

// Change is the state of a stream after an event. Followers do not use its data.
type Change = stream.Event

// Consumer receives the changes that a Follower selects. Its methods are called concurrently, also
// by the goroutines that apply log entries, so they must neither block nor call the feed. A
// consumer that has to block uses a Queue.
type Consumer interface {
	// Changed reports a committed state of a stream: ID, To, Closed and Gone. States may be
	// repeated, skipped or out of order (see Supersedes), but the final one is reported, or Gap is
	// called after it. An ID of 0 means that the state is unknown. The event is only valid during
	// the call.
	Changed(e *Change)
	// Gap reports that changes may have been missed. The consumer reads what it follows again.
	Gap()
}

// Follower is a set of keys whose changes go to a Consumer. Its methods may be called concurrently.
//
// To follow a prefix, call Add, then Await, then list the streams: every change is then in the
// list, or is reported.
type Follower struct {
	all      *followers
	tracker  *tracker
	consumer Consumer

	// Guarded by all.mu. The keys themselves are only in all.table, because a follower may have
	// thousands.
	keys    int
	repeats map[Key]int // how often a key was added after the first time
}

// Add begins to follow keys. A key that is added twice has to be removed twice.
func (f *Follower) Add(keys ...Key) { f.count(keys, 1) }

// Remove undoes Add. It ignores keys that the follower lacks.
func (f *Follower) Remove(keys ...Key) { f.count(keys, -1) }

func (f *Follower) count(keys []Key, by int) {
	for _, k := range keys {
		if f.all.count(f, k, by) {
			f.tracker.want(k, by)
		}
	}
}

// Await returns when the nodes that can be reached know the keys added so far, or ctx ends.
func (f *Follower) Await(ctx context.Context) { f.tracker.await(ctx) }

// followers are the Followers of a process that have keys.
type followers struct {
	any    atomic.Bool
	mu     sync.RWMutex
	table  table[*Follower]
	active map[*Follower]struct{}
}

// count changes how often f has added k, by 1 or -1. It fails if f removes a key that it lacks.
func (fs *followers) count(f *Follower, k Key, by int) (ok bool) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	switch has := slices.Contains(fs.table.byKey[k], f); {
	case !has && by < 0:
		return false
	case !has:
		fs.table.add(k, f)
		f.keys++
		fs.active[f] = struct{}{}
	case by > 0 || f.repeats[k] > 0:
		if f.repeats == nil {
			f.repeats = make(map[Key]int)
		}
		f.repeats[k] += by
		if f.repeats[k] == 0 {
			delete(f.repeats, k)
		}
	default:
		fs.table.remove(k, f)
		f.keys--
		if f.keys == 0 {
			delete(fs.active, f)
		}
	}
	fs.any.Store(len(fs.active) > 0)
	return true
}

// deliver passes on changes.
func (fs *followers) deliver(events []stream.Event) {
	if !fs.any.Load() {
		return
	}
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	for i := range events {
		fs.table.match(&events[i], func(f *Follower, _ Key) { f.consumer.Changed(&events[i]) })
	}
}

func (fs *followers) gap() {
	fs.mu.RLock()
	defer fs.mu.RUnlock()
	for f := range fs.active {
		f.consumer.Gap()
	}
}

// Queue is a Consumer for a goroutine that may be slow. It holds the newest state of each changed
// stream. When it overflows, it holds a gap instead.
type Queue struct {
	limit  int
	signal chan struct{}

	mu      sync.Mutex
	changes map[stream.Name]stream.Event
	gap     bool
	muted   map[stream.Name]struct{}
}

// NewQueue returns an empty queue that holds the changes of up to limit streams.
func NewQueue(limit int) *Queue {
	return &Queue{
		limit: limit, signal: make(chan struct{}, 1),
		changes: make(map[stream.Name]stream.Event), muted: make(map[stream.Name]struct{}),
	}
}

// Changed implements Consumer.
func (q *Queue) Changed(e *stream.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if _, muted := q.muted[e.Name]; muted || q.gap {
		return
	}
	// An unknown state stays: it may be the newer one.
	if old, ok := q.changes[e.Name]; !ok || e.ID == 0 || old.ID != 0 && Supersedes(e, &old) {
		q.changes[e.Name] = withoutData(e)
	}
	q.gap = len(q.changes) > q.limit
	dirty.Wake(q.signal)
}

// Gap implements Consumer.
func (q *Queue) Gap() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.gap = true
	dirty.Wake(q.signal)
}

// Signal receives after something was added.
func (q *Queue) Signal() <-chan struct{} { return q.signal }

// Take empties the queue. The events have no data.
func (q *Queue) Take() (changes map[stream.Name]stream.Event, gap bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	changes, gap = q.changes, q.gap
	q.changes, q.gap = make(map[stream.Name]stream.Event), false
	return changes, gap
}

// Mute drops further changes of a stream, which the consumer is going to read anyway.
func (q *Queue) Mute(name stream.Name) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.muted) < q.limit {
		q.muted[name] = struct{}{}
	}
}

// Unmute undoes all calls of Mute. Call it before reading a stream: the read shows what was
// dropped.
func (q *Queue) Unmute() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.muted) > 0 {
		q.muted = make(map[stream.Name]struct{})
	}
}

// withoutData returns the state in which e leaves its stream.
func withoutData(e *stream.Event) stream.Event {
	return stream.Event{Name: e.Name, ID: e.ID, From: e.To, To: e.To, Closed: e.Closed, Gone: e.Gone, Attributes: e.Attributes}
}
