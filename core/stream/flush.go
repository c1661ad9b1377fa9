package stream

import (
	"slices"

	"ursula/core/base/invariants"
)

// flush records that ranges now lie in the cold store. A range counts only if
// its stream still lives, and the range continues what was flushed before or
// replaces flushed ranges; anything else in the object is dead weight. An object
// that no range of it counts for is garbage at once.
//
// Object numbers only rise. A repeated command, or one that follows a greater number, has no
// effect: its object may have become garbage in the meantime, and be deleted already.
//
// The same holds for an object that was numbered in an earlier term than the one
// that the command was committed in: a leader in between may have taken it for
// abandoned.
func (m *Machine) flush(c *Command) Result {
	f := c.Flush
	if m.KnowsObject(f.Object) {
		return Result{}
	}
	o := object{size: f.Size, since: m.clock}
	if f.Object > m.lastObject && (c.Term == 0 || f.Object>>ObjectTermShift == c.Term) {
		m.lastObject = f.Object
		for i := range f.Ranges {
			if r := &f.Ranges[i]; m.flushRange(f.Object, r) {
				o.count(r.Name, r.To-r.From, 1)
			}
		}
	}
	m.keepObject(f.Object, o)
	return Result{}
}

// flushRange notes where bytes of a stream lie. The range continues what was flushed before, or
// replaces ranges.
func (m *Machine) flushRange(object uint64, r *FlushedRange) bool {
	s, ok := m.incarnation(r.Name, r.ID)
	if !ok || r.To <= r.From || r.To > s.tail {
		invariants.Mark("stream: a stream is removed while its bytes are being flushed")
		return false
	}
	if r.From != s.flushed() {
		return m.replaceRanges(s, object, r)
	}
	s = m.unshared(s) // the entry of the last cut has these places already, or the append after it counts
	s.placed, m.streams.placed = m.clock, m.clock
	s.cold = append(s.cold, coldRange{to: r.To, object: object, offset: r.Offset, records: s.recordsTo(r.To)})
	if m.local.forgetful {
		m.local.memory -= int64(s.hot.Drop(s.flushed()))
	}
	m.local.flushed(m, s, int64(r.To-r.From))
	return true
}

// replaceRanges puts one range in the place of those that it covers, which must begin and end
// where it does. What memory holds of them, it keeps.
func (m *Machine) replaceRanges(s *state, object uint64, r *FlushedRange) bool {
	first, start := s.coldFrom(r.From)
	last, _ := s.coldFrom(r.To - 1)
	if first == len(s.cold) || last == len(s.cold) || start != r.From || s.cold[last].to != r.To {
		return false
	}
	s = m.own(s)
	m.unlink(s, first, last+1)
	cached := s.cachedRanges()
	s.cold = slices.Concat(s.cold[:first], []coldRange{{r.To, object, r.Offset, s.cold[last].records}}, s.cold[last+1:])
	m.local.cached.died(cached-s.cachedRanges(), m.isCached)
	return true
}

// sweep forgets garbage that is no longer in the cold store.
func (m *Machine) sweep(objects []uint64) Result {
	left := make([]uint64, 0, len(m.garbage))
	for _, id := range m.garbage {
		if !slices.Contains(objects, id) {
			left = append(left, id)
		}
	}
	m.garbage = left
	return Result{}
}

// Flushed is the part of a stream that lies in the cold store.
type Flushed struct {
	Name    Name
	ID      uint64
	From    uint64  // where the first place begins
	Places  []Place // adjacent
	Created int64   // Unix milliseconds
	Touched int64   // when a client used the stream last, about
}

// ObjectSize is how many bytes an object has, 0 for one that no stream needs.
func (s *Snapshot) ObjectSize(id uint64) int64 {
	o, _ := s.objects.Get(id)
	return o.size
}

// Objects returns the numbers of the objects that streams need, in order.
func (s *Snapshot) Objects() []uint64 { return s.objects.Keys() }

// Needs reports whether an incarnation of a stream is there, be it only for its forks, and keeps all
// of its bytes from an offset on. Check Err after a no.
func (s *Snapshot) Needs(name Name, id, from uint64) bool {
	st, ok := s.streams.Get(name)
	return ok && st.id == id && st.few().start.Position <= from
}

// Live is what streams have in an object.
type Live struct {
	Ranges int
	Bytes  int64 // in the ranges
	Names  int64 // bytes of the name of each range's stream, together
}

// EachObject visits the objects in which streams have ranges.
func (s *Snapshot) EachObject(visit func(object uint64, live Live)) {
	s.objects.Scan(func(id uint64, o object) bool {
		if o.ranges > 0 {
			visit(id, Live{o.ranges, o.bytes, o.names})
		}
		return true
	})
}

// EachFlushedTo calls visit with the streams that have ranges in some objects, and perhaps with others, in the
// order of names, until it returns false. What visit gets is valid until it returns. It leaves out the tables that
// are older than the objects.
func (s *Snapshot) EachFlushedTo(objects map[uint64]bool, visit func(*Flushed) bool) {
	since := s.clock
	for id := range objects {
		o, _ := s.objects.Get(id)
		since = min(since, o.since)
	}
	var f Flushed
	s.streams.ascend("", since, func(st *state) bool { return len(st.cold) == 0 || visit(f.describe(st)) })
}

// FewRanges is the number of flushed ranges up to which a stream is not fragmented.
const FewRanges = 4

// EachFragmented is like EachFlushedTo for the streams with more than FewRanges ranges, in any order.
func (s *Snapshot) EachFragmented(visit func(*Flushed) bool) {
	var f Flushed
	s.streams.eachKeyed(keyFragmented, (*state).isFragmented, func(st *state) bool { return visit(f.describe(st)) })
}

func (f *Flushed) describe(s *state) *Flushed {
	*f = Flushed{s.name, s.id, s.begin().Position, f.Places[:0], s.created, s.touched}
	for _, r := range s.cold {
		f.Places = append(f.Places, Place{To: r.to, Object: r.object, Offset: r.offset})
	}
	return f
}

// Objects of the cold store are numbered by the group that makes them: above a count is the term of
// the leader. After a split, streams of the new group have bytes in objects of others. There, the
// upper bits of a number name the group that gave it. So a number has a meaning only together with
// the group whose state, plan or table it is from.

// ObjectTermShift is the position of the term in an object's number.
const ObjectTermShift = 32

const (
	foreign    = 1 << 63 // an object of another group
	ownerShift = 51      // of that group: it was in a term below 2^19 when it was split
)

// ObjectOwner returns the group that made an object to which the state of a group refers, and the
// number that the object has there.
func ObjectOwner(group uint32, object uint64) (owner uint32, number uint64) {
	if object&foreign == 0 {
		return group, object
	}
	return uint32(object >> ownerShift % MaxGroups), object % (1 << ownerShift)
}

// ObjectIn returns how the state of a group refers to an object that a group made.
func ObjectIn(group, owner uint32, number uint64) uint64 {
	if group == owner {
		return number
	}
	return foreign | uint64(owner)<<ownerShift | number
}

// translate returns how one group refers to an object that another one refers to.
func translate(from, to uint32, object uint64) uint64 {
	owner, number := ObjectOwner(from, object)
	return ObjectIn(to, owner, number)
}

// Group is the group's number.
func (m *Machine) Group() uint32 { return uint32(m.lastStream % MaxGroups) }
