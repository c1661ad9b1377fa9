package stream

import (
	"maps"
	"slices"
)

// pin tracks a stream incarnation that is pinned by responses in progress. They can finish reading its hot bytes even
// if the stream is deleted or trimmed meanwhile. Pins are local to this node, and never replicated.
//
// If a split moves a pinned stream, the child group starts with one pin on it: see Pinned.
type pin struct {
	readers int
	removed *state      // the stream's last state; nil until it is removed
	trimmed []untrimmed // oldest first
	copyID  uint64      // incarnation of the fork's copy, if that is pinned together with the fork
}

// untrimmed is the state of a pinned stream before a trim, for the responses that started before the trim.
type untrimmed struct {
	*state
	memory int64 // bytes that the trim would have freed
}

// maxUntrimmed is the number of trims that a response in progress survives.
const maxUntrimmed = 16

// Pin keeps an incarnation readable by InheritedPlan until the matching Unpin.
func (m *Machine) Pin(id uint64) {
	if m.local.pins == nil {
		m.local.pins = make(map[uint64]*pin)
	}
	h := m.local.pins[id]
	if h == nil {
		h = &pin{}
		m.local.pins[id] = h
	}
	h.readers++
}

// pinCopy pins a fork's copy for as long as the fork is pinned. Call it before the copy is trimmed or removed.
func (m *Machine) pinCopy(fork, dst *state) {
	if h := m.local.pins[fork.id]; h != nil && h.copyID == 0 {
		h.copyID = dst.id
		m.Pin(dst.id)
	}
}

// Pinned returns the pinned incarnations.
func (m *Machine) Pinned() []uint64 { return slices.Collect(maps.Keys(m.local.pins)) }

// Unpin releases one pin of an incarnation.
func (m *Machine) Unpin(id uint64) {
	h := m.local.pins[id]
	if h == nil {
		return // it was pinned in a machine that this one has replaced
	}
	if h.readers--; h.readers > 0 {
		return
	}
	delete(m.local.pins, id)
	m.Unpin(h.copyID)
	m.local.memory -= h.evict()
	if h.removed != nil {
		m.local.memory -= int64(h.removed.hot.Size())
	}
}

// keep retains a removed stream if it is pinned. Its hot bytes count as memory until it is unpinned.
func (l *local) keep(s *state) {
	if h := l.pins[s.id]; h != nil {
		h.removed = s
		l.memory += int64(s.hot.Size())
	}
}

// keepUntrimmed retains the state of a pinned stream from before a trim. The memory that the trim freed counts as used
// again.
func (l *local) keepUntrimmed(before *state, memory int64) {
	h := l.pins[before.id]
	h.trimmed = append(h.trimmed, untrimmed{before, memory})
	l.memory += memory
	if len(h.trimmed) > maxUntrimmed {
		l.memory -= h.trimmed[0].memory
		h.trimmed = slices.Delete(h.trimmed, 0, 1)
	}
}

// evict drops trimmed bytes from memory and returns how much that frees. Those in cold objects stay readable.
func (h *pin) evict() (freed int64) {
	for i := range h.trimmed {
		u := &h.trimmed[i]
		u.tail = u.flushed()
		u.hot.Reset(u.tail)
		freed, u.memory = freed+u.memory, 0
	}
	return freed
}

// findForRange is like findForRead, but also finds the state from before a trim if the stream is pinned and from is
// trimmed.
func (m *Machine) findForRange(name Name, id, from, to uint64) (*state, error) {
	s, err := m.findForRead(name, id, to)
	if h := m.local.pins[id]; h != nil && err == nil && from < s.readExtra().start.Position {
		for _, u := range slices.Backward(h.trimmed) {
			if u.readExtra().start.Position <= from && from < u.tail {
				return u.state, nil
			}
		}
	}
	return s, err
}

// findForRead returns an incarnation for a read up to position to. It also finds a removed stream that is pinned. It
// returns the same errors as find.
func (m *Machine) findForRead(name Name, id, to uint64) (*state, error) {
	if h := m.local.pins[id]; h != nil && h.removed != nil && to <= h.removed.tail {
		return h.removed, nil
	}
	s, err := m.find(name)
	if err == nil && s.id != id {
		err = ErrNotFound
	}
	return s, err
}
