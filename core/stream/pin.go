package stream

import (
	"maps"
	"slices"
)

// pin keeps one incarnation of a stream readable for responses in progress. They can finish reading the stream's hot
// bytes even if the stream is deleted or trimmed meanwhile. Pins are local to this node, and never replicated.
//
// If a split moves a pinned stream, the child group starts with one pin on that stream. The owner of the child's
// machine must find such pins with Machine.Pinned, and release them later.
type pin struct {
	readers int
	removed *state      // the stream's last state; nil until it is removed
	trimmed []untrimmed // oldest first
	copyID  uint64      // for a fork: the incarnation of its private copy of inherited bytes, if that is pinned too
}

// untrimmed is the state of a pinned stream before a trim, for the responses that started before the trim.
type untrimmed struct {
	*state
	memory int64 // bytes that the trim would have freed
}

// maxUntrimmed is how many earlier states of a pinned stream are kept, one for each trim. A response in progress may
// fail if the stream is trimmed more often than this.
const maxUntrimmed = 16

// Pin keeps a stream incarnation readable by InheritedPlan until the matching Unpin, even if it is deleted or trimmed.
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

// pinCopy keeps dst readable for as long as the fork is pinned by a read (see Pin). dst is the fork's private copy of
// its inherited bytes, which such a read may need too. pinCopy does nothing if the fork is not pinned. Call it before
// trimming or removing the copy.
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

// keep saves a removed stream in its pin, so that responses in progress can finish reading it. It does nothing if the
// stream is not pinned. The stream's hot bytes count toward l.memory until the stream is unpinned.
func (l *local) keep(s *state) {
	if h := l.pins[s.id]; h != nil {
		h.removed = s
		l.memory += int64(s.hot.Size())
	}
}

// keepUntrimmed saves the state that a pinned stream had before a trim, for the responses in progress. memory is the
// amount that the trim has subtracted from l.memory. The saved state keeps those bytes allocated, so keepUntrimmed adds
// the amount back.
func (l *local) keepUntrimmed(before *state, memory int64) {
	h := l.pins[before.id]
	h.trimmed = append(h.trimmed, untrimmed{before, memory})
	l.memory += memory
	if len(h.trimmed) > maxUntrimmed {
		l.memory -= h.trimmed[0].memory
		h.trimmed = slices.Delete(h.trimmed, 0, 1)
	}
}

// evict drops the hot bytes of the states that the pin saved before trims, and returns how much memory that frees.
// Responses in progress can then read only those trimmed bytes that were flushed to cold objects.
func (h *pin) evict() (freed int64) {
	for i := range h.trimmed {
		u := &h.trimmed[i]
		u.tail = u.flushed()
		u.hot.Reset(u.tail)
		freed, u.memory = freed+u.memory, 0
	}
	return freed
}

// findForRange is like findForRead, for a read of [from, to). If the byte at from was trimmed while the stream was
// pinned, it returns the state that the pin saved before that trim, so that the read can finish.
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

// findForRead returns the stream with the given name and incarnation, for a read that ends at position to. It also
// finds a stream that was removed while pinned, provided that the read ends at or before that stream's tail. It returns
// the same errors as Machine.find.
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
