package feed

import "ursula/core/stream"

// Hint publishes an event of another node before this node's replica does, to save
// time. It drops an event whose predecessor is missing, or that has no data; the
// replica will publish it. So hints may be late, lost, repeated and out of order.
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
	case newer && h.opts.Missed != nil:
		h.opts.Missed(e.Name)
	}
}

// Hints returns the number of published hints since the start.
func (h *Hub) Hints() uint64 { return h.hints.Load() }

func (t *topic) hint(e *stream.Event) (used, newer bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	newer = t.last.before(e)
	used = newer && t.last.joins(e)
	if used {
		t.add(e)
	}
	return used, newer
}

// last is the state of the stream after the newest event; zero before the first.
type last struct {
	id    uint64
	end   uint64
	stage stage
}

// stage is the state of an incarnation.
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

// before reports whether e is newer. The states of a name are ordered, and in the same
// way on all nodes: the numbers of incarnations rise, and a stream grows, is closed
// once, and is deleted last.
func (l last) before(e *stream.Event) bool {
	switch {
	case l.id != e.ID:
		return l.id < e.ID
	case l.end != e.To:
		return l.end < e.To
	}
	return l.stage < stageOf(e)
}

// joins reports whether e follows without a gap. The first event of an incarnation may
// begin anywhere, because its readers compare offsets.
func (l last) joins(e *stream.Event) bool {
	return e.Gone || whole(e) && (l.id != e.ID || l.end == e.From)
}

// whole reports whether e has all bytes of its range.
func whole(e *stream.Event) bool { return uint64(len(e.Data)) == e.To-e.From }
