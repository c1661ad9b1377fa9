package feed

import (
	"time"

	"ursula/core/stream"
)

// maxLingering bounds the topics without watches. Beyond it a topic ends with its last watch.
const maxLingering = 4096

// leave ends a watch of t. After the last one the topic lingers, or ends.
func (h *Hub) leave(t *topic) {
	s := h.shard(t.name)
	s.mu.Lock()
	last := t.watches.Add(-1) == 0
	if last {
		t.left = time.Now()
	}
	ends := last && !t.lingers && h.retire(s, t)
	s.mu.Unlock()
	h.watches.Add(-1)
	if last {
		t.empty()
	}
	if ends {
		h.tell(s, t.name)
	}
}

// retire removes a topic without watches, or sets a timer that looks again; s.mu is held.
func (h *Hub) retire(s *shard, t *topic) (ends bool) {
	wait := h.opts.Linger - time.Since(t.left)
	if wait > 0 && h.lingering.Load() < maxLingering {
		t.lingers = true
		h.lingering.Add(1)
		time.AfterFunc(wait, func() { h.lingered(s, t) })
		return false
	}
	delete(s.topics, t.name)
	h.topics.Add(-1)
	return true
}

// lingered ends a topic whose time is over, unless it has had watches in between.
func (h *Hub) lingered(s *shard, t *topic) {
	s.mu.Lock()
	t.lingers = false
	h.lingering.Add(-1)
	ends := t.watches.Load() == 0 && h.retire(s, t)
	s.mu.Unlock()
	if ends {
		h.tell(s, t.name)
	}
}

// IsTail reports whether the newest event of a stream left it open with this tail. It is false when
// events may be missing, and when none came since the stream has been watched or lingers.
func (h *Hub) IsTail(name stream.Name, at stream.Offset) bool {
	t := h.lookup(name)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.version > t.resynced && t.last == last{id: at.Incarnation, end: at.Position, stage: open}
}
