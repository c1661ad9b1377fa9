package feed

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/stream"
)

// topic is the hub's state of one watched stream.
type topic struct {
	hub         *Hub
	name        stream.Name
	watches     atomic.Int32 // changes under the shard's lock
	unwatchedAt time.Time    // when the last watch was closed; guarded by the shard's lock
	lingers     bool         // the linger timer is running; guarded by the shard's lock

	mu        sync.Mutex
	version   uint64    // counts changes
	at        time.Time // time of the newest change
	shared    bool      // the newest change found several watches
	resynced  uint64    // version of the last resync, before which events may be missing
	last      last
	window    []*Entry // adjacent, oldest first
	bytes     int      // data in window
	changed   chan struct{}
	sleepers  []*Watch
	wakeRound uint64 // counts how often all sleepers were woken
	queued    bool   // a goroutine is about to wake the watches
}

func (t *topic) publish(e *stream.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.last.before(e):
		t.add(e)
	case t.last.unordered(e):
		t.invalidate()
	}
}

// add makes e the newest event; t.mu is held.
func (t *topic) add(e *stream.Event) {
	t.change()
	t.keep(e)
	t.last = last{id: e.ID, end: e.To, stage: stageOf(e)}
	t.wake()
}

func (t *topic) resync() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.invalidate()
}

// invalidate makes all watches Stale; t.mu is held.
func (t *topic) invalidate() {
	t.change()
	t.resynced = t.version
	t.wake()
}

func (t *topic) change() {
	t.version++
	t.at, t.shared = time.Now(), t.watches.Load() > 1
}

// keep adds the event to the window, which it clears first unless the event is contiguous with it.
// An event that lacks its data, has no readers or is too large leaves the window empty; readers
// then read the stream.
func (t *topic) keep(e *stream.Event) {
	if len(t.window) > 0 && (t.last.id != e.ID || t.last.end != e.From) {
		t.drop(len(t.window))
	}
	if e.Gone || t.watches.Load() == 0 || !whole(e) || !t.reserve(len(e.Data)) {
		t.drop(len(t.window))
		return
	}
	t.bytes += len(e.Data)
	t.window = append(t.window, &Entry{Event: *e})
}

func (t *topic) reserve(n int) bool {
	opts := &t.hub.opts
	if n > opts.WindowBytes {
		return false
	}
	surplus := 0
	for kept := t.bytes; surplus < len(t.window); surplus++ {
		if kept+n <= opts.WindowBytes && len(t.window)-surplus < opts.WindowEvents {
			break
		}
		kept -= len(t.window[surplus].Data)
	}
	t.drop(surplus)
	if t.hub.bytes.Add(int64(n)) > int64(opts.TotalBytes) {
		t.hub.bytes.Add(-int64(n))
		return false
	}
	return true
}

func (t *topic) drop(n int) {
	freed := 0
	for _, e := range t.window[:n] {
		freed += len(e.Data)
	}
	clear(t.window[:n])
	t.window = t.window[n:]
	t.bytes -= freed
	t.hub.bytes.Add(-int64(freed))
}

// clearWindow frees the window of a topic that has no watches. It gets no events until there are
// some.
func (t *topic) clearWindow() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.drop(len(t.window))
}

// find returns the part of the window that begins at offset of incarnation id, or nil.
// It searches from the end, because most readers need the newest entry.
func (t *topic) find(id, offset uint64) []*Entry {
	for i, e := range slices.Backward(t.window) {

		if e.ID != id || e.To < offset {
			return nil
		}
		if e.From == offset && (e.To > offset || e.Closed) {
			return t.window[i:]
		}
	}
	return nil
}

// inlineWakes is the most watches that Publish wakes itself. More are woken on another goroutine,
// which bounds the cost of Publish.
const inlineWakes = 8

func (t *topic) wake() {
	switch {
	case t.changed == nil && len(t.sleepers) == 0 || t.queued:
	case t.watches.Load() <= inlineWakes:
		t.release()
	default:
		t.queued = true
		go t.wakeQueued()
	}
}

func (t *topic) wakeQueued() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queued = false
	t.release()
}

func (t *topic) release() {
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
	if len(t.sleepers) > 0 {
		t.wakeSleepers()
	}
}

func (t *topic) hint(e *stream.Event) (used, newer bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	newer = t.last.before(e)
	used = newer && t.last.joins(e)
	switch {
	case used:
		t.add(e)
	case t.last.unordered(e):
		t.invalidate()
	}
	return used, newer
}

// last is the state of the stream after the newest event; zero before the first.
type last struct {
	id    uint64
	end   uint64
	stage stage
}

type stage uint8

const (
	open stage = iota
	ended
	gone
)

func stageOf(e *stream.Event) stage {
	switch {
	case e.Gone:
		return gone
	case e.Closed:
		return ended
	}
	return open
}

// before reports whether e is newer. All nodes order the states of a name alike: incarnations
// increase, and a stream grows, is closed once, and is deleted last. See unordered for the
// exception.
func (l last) before(e *stream.Event) bool {
	switch {
	case l.id != e.ID:
		return l.id < e.ID
	case l.end != e.To:
		return l.end < e.To
	}
	return l.stage < stageOf(e)
}

// unordered reports whether only a read can tell if e is newer. A stream that has expired by a
// wrong clock comes back when that is corrected, and may then be closed or deleted at the same
// tail.
func (l last) unordered(e *stream.Event) bool {
	return l.stage == gone && l.id == e.ID && l.end == e.To
}

// Supersedes reports whether e leaves its stream in a later state than old does. Gone supersedes
// all states with the same tail, although a corrected clock undoes an expiry. So a consumer reads a
// stream that is reported gone, and does not ignore later reports of it.
func Supersedes(e, old *stream.Event) bool { return last{old.ID, old.To, stageOf(old)}.before(e) }

// joins reports whether e follows without a gap. An incarnation's first event may begin anywhere,
// because readers compare offsets.
func (l last) joins(e *stream.Event) bool {
	return e.Gone || whole(e) && (l.id != e.ID || l.end == e.From)
}

// whole reports whether e has all bytes of its range.
func whole(e *stream.Event) bool { return uint64(len(e.Data)) == e.To-e.From }

// Entry is an event in a topic's window, with an encoding that its readers share. It
// may be used concurrently, and stays valid after the window has dropped it.
type Entry struct {
	stream.Event

	mu     sync.Mutex
	shared atomic.Value
}

// Shared returns the cached encoding of the event. Only the first caller's encode runs. All encode
// functions must return the same type.
func (e *Entry) Shared(encode func(*stream.Event) any) any {
	if v := e.shared.Load(); v != nil {
		return v
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if v := e.shared.Load(); v != nil {
		return v
	}
	v := encode(&e.Event)
	e.shared.Store(v)
	return v
}
