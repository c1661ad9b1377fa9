package stream

import (
	"maps"
	"slices"
)

// pin keeps one incarnation of a stream readable for responses in progress. They can finish reading
// the stream's hot (in-memory) bytes even if the stream is deleted or trimmed meanwhile. Pins are
// local to this node, and never replicated.
//
// A split repeats each pin once in the child group's machine, so that the responses can finish
// there if their stream has moved. The responses call Unpin only on the parent's machine, so they
// never release this extra pin. The code that runs the child's machine must find such pins with
// Machine.Pinned, and release them later.
type pin struct {
	readers int
	// removed is the stream's last state; nil until it is removed, and after Evict has dropped it.
	removed *state
	trimmed []untrimmed // oldest first
	// copyID is the incarnation of a fork's private copy of inherited bytes, if that is pinned too.
	copyID uint64
}

// untrimmed is a copy of a stream's state from just before a trim. It is kept while the stream is
// pinned (see Pin), so that responses that started before the trim can still read the trimmed
// bytes.
type untrimmed struct {
	*state
	memory int64 // bytes that the trim would have freed
}

// maxUntrimmed limits the saved states of a pinned stream. Each trim saves one (see untrimmed), and
// beyond the limit the oldest is dropped. A response that still needs bytes from the dropped state
// then fails.
const maxUntrimmed = 16

// Pin keeps the stream with the incarnation id readable for a response in progress, even if the
// stream is deleted or trimmed meanwhile. The response must plan its reads with InheritedPlan,
// which despite its name is not only for forks. It must call Unpin when it is done.
func (m *Machine) Pin(id uint64) {
	if m.local.pins == nil {
		m.local.pins = make(map[uint64]*pin)
	}
	p := m.local.pins[id]
	if p == nil {
		p = &pin{}
		m.local.pins[id] = p
	}
	p.readers++
}

// pinCopy extends the pin of a fork to dst, the internal stream with the fork's copy of its
// inherited bytes. The responses that have pinned the fork (see Pin) may still need to read those
// bytes. dst stays pinned until the fork is unpinned. If the fork is not pinned, pinCopy does
// nothing. Call it before trimming or removing dst.
func (m *Machine) pinCopy(fork, dst *state) {
	if p := m.local.pins[fork.id]; p != nil && p.copyID == 0 {
		p.copyID = dst.id
		m.Pin(dst.id)
	}
}

// Pinned returns the pinned incarnations.
func (m *Machine) Pinned() []uint64 { return slices.Collect(maps.Keys(m.local.pins)) }

// Unpin releases one pin of an incarnation.
func (m *Machine) Unpin(id uint64) {
	p := m.local.pins[id]
	if p == nil {
		return // id is 0 (an unset copyID), or was pinned in an earlier machine that m has replaced
	}
	p.readers--
	if p.readers > 0 {
		return
	}
	delete(m.local.pins, id)
	m.Unpin(p.copyID)
	m.local.memory -= p.evict()
	if p.removed != nil {
		m.local.memory -= int64(p.removed.hot.Size())
	}
}

// keep saves a removed stream in its pin, so that responses in progress can finish reading it. It
// does nothing if the stream is not pinned. The stream's hot bytes count toward l.memory until the
// stream is unpinned or evicted.
func (l *local) keep(s *state) {
	if p := l.pins[s.id]; p != nil {
		p.removed = s
		l.memory += int64(s.hot.Size())
	}
}

// keepUntrimmed saves the state that a pinned stream had before a trim (see untrimmed).
//
// The memory argument is the number of bytes that the trim has counted as freed. These bytes stay
// allocated for the saved state, so keepUntrimmed adds them to l.memory again.
func (l *local) keepUntrimmed(before *state, memory int64) {
	p := l.pins[before.id]
	p.trimmed = append(p.trimmed, untrimmed{before, memory})
	l.memory += memory
	if len(p.trimmed) > maxUntrimmed {
		l.memory -= p.trimmed[0].memory
		p.trimmed = slices.Delete(p.trimmed, 0, 1)
	}
}

// evict frees the memory that the pin holds for trimmed bytes, and returns the number of bytes
// freed.
//
// That memory belongs to the states in p.trimmed, which were saved before each trim so that
// responses in progress could finish. evict drops their hot bytes. Afterwards, the responses can
// read only those trimmed bytes that are in cold objects.
func (p *pin) evict() (freed int64) {
	for i := range p.trimmed {
		u := &p.trimmed[i]
		u.tail = u.flushed()
		u.hot.Reset(u.tail)
		freed, u.memory = freed+u.memory, 0
	}
	return freed
}

// findForRange is like findForRead, for a read of [from, to). It also lets a response in progress
// read bytes that were trimmed after the response pinned the stream (see Pin). If the byte at
// "from" is such a byte, findForRange returns the stream's saved state from before the trim.
func (m *Machine) findForRange(name Name, id, from, to uint64) (*state, error) {
	s, err := m.findForRead(name, id, to)
	if p := m.local.pins[id]; p != nil && err == nil && from < s.readExtra().start.Position {
		for _, u := range slices.Backward(p.trimmed) {
			if u.readExtra().start.Position <= from && from < u.tail {
				return u.state, nil
			}
		}
	}
	return s, err
}

// findForRead returns the stream with the given name and incarnation, for a read that ends at
// position "to". Its errors are those of Machine.find.
//
// It also finds a removed stream that is still in memory because a response in progress has pinned
// it (see Pin). It ignores such a stream if "to" is beyond the stream's tail.
func (m *Machine) findForRead(name Name, id, to uint64) (*state, error) {
	if p := m.local.pins[id]; p != nil && p.removed != nil && to <= p.removed.tail {
		return p.removed, nil
	}
	s, err := m.find(name)
	if err == nil && s.id != id {
		err = ErrNotFound
	}
	return s, err
}
