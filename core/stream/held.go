package stream

import (
	"maps"
	"slices"
)

// held tracks a stream incarnation that is pinned by responses in progress. They can finish reading its hot bytes even
// if the stream is deleted or trimmed meanwhile. Pins are local to this node, and never replicated.
//
// If a split moves a pinned stream, the child group starts with one pin on it: see Held.
type held struct {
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

// Hold keeps an incarnation readable by InheritedPlan until the matching LetGo.
func (m *Machine) Hold(id uint64) {
	if m.local.held == nil {
		m.local.held = make(map[uint64]*held)
	}
	h := m.local.held[id]
	if h == nil {
		h = &held{}
		m.local.held[id] = h
	}
	h.readers++
}

// holdCopy pins a fork's copy for as long as the fork is pinned. Call it before the copy is trimmed or removed.
func (m *Machine) holdCopy(fork, dst *state) {
	if h := m.local.held[fork.id]; h != nil && h.copyID == 0 {
		h.copyID = dst.id
		m.Hold(dst.id)
	}
}

// Held returns the pinned incarnations.
func (m *Machine) Held() []uint64 { return slices.Collect(maps.Keys(m.local.held)) }

// LetGo releases one pin of an incarnation.
func (m *Machine) LetGo(id uint64) {
	h := m.local.held[id]
	if h == nil {
		return // it was pinned in a machine that this one has replaced
	}
	if h.readers--; h.readers > 0 {
		return
	}
	delete(m.local.held, id)
	m.LetGo(h.copyID)
	m.local.memory -= h.evict()
	if h.removed != nil {
		m.local.memory -= int64(h.removed.hot.Size())
	}
}

// keep retains a removed stream if it is pinned. Its hot bytes count as memory until it is unpinned.
func (l *local) keep(s *state) {
	if h := l.held[s.id]; h != nil {
		h.removed = s
		l.memory += int64(s.hot.Size())
	}
}

// keepUntrimmed retains the state of a pinned stream from before a trim. The memory that the trim freed counts as used
// again.
func (l *local) keepUntrimmed(before *state, memory int64) {
	h := l.held[before.id]
	h.trimmed = append(h.trimmed, untrimmed{before, memory})
	l.memory += memory
	if len(h.trimmed) > maxUntrimmed {
		l.memory -= h.trimmed[0].memory
		h.trimmed = slices.Delete(h.trimmed, 0, 1)
	}
}

// evict drops trimmed bytes from memory and returns how much that frees. Those in cold objects stay readable.
func (h *held) evict() (freed int64) {
	for i := range h.trimmed {
		u := &h.trimmed[i]
		u.tail = u.flushed()
		u.hot.Reset(u.tail)
		freed, u.memory = freed+u.memory, 0
	}
	return freed
}

// readingRange is like readingOn, but also finds the state from before a trim if the stream is pinned and from is
// trimmed.
func (m *Machine) readingRange(name Name, id, from, to uint64) (*state, error) {
	s, err := m.readingOn(name, id, to)
	if h := m.local.held[id]; h != nil && err == nil && from < s.few().start.Position {
		for _, u := range slices.Backward(h.trimmed) {
			if u.few().start.Position <= from && from < u.tail {
				return u.state, nil
			}
		}
	}
	return s, err
}

// readingOn returns an incarnation for a read up to position to. It also finds a removed stream that is pinned. It
// returns the same errors as find.
func (m *Machine) readingOn(name Name, id, to uint64) (*state, error) {
	if h := m.local.held[id]; h != nil && h.removed != nil && to <= h.removed.tail {
		return h.removed, nil
	}
	s, err := m.find(name)
	if err == nil && s.id != id {
		err = ErrNotFound
	}
	return s, err
}
