package stream

import (
	"slices"

	"ursula/core/base/feature"
	"ursula/core/base/invariants"
)

// flush applies OpFlush: it records that ranges of streams are stored in a cold object. It accepts
// a range only if the range's stream still exists, and one of these holds:
//   - The range starts where the stream's flushed bytes end.
//   - The range exactly replaces earlier flushed ranges, as after a compaction, which copies them
//     to a new object.
//
// A rejected range remains as unused space in the object. An object without any accepted range
// becomes garbage immediately.
//
// In two cases flush rejects all ranges, because the object may no longer exist:
//   - An earlier flush had the same or a higher object number, for example because this command is
//     a repeat. The object may have become garbage and been deleted meanwhile.
//   - The Raft term in the object's number is earlier than the term of the command's log entry. A
//     leader treats an object of an earlier term as an orphan if the state does not know it, and so
//     may have deleted this one.
//
// The further pieces of an unfinished object are not repeats (see pieces.go).
func (m *Machine) flush(c *Command) Result {
	f := c.Flush
	inTerm := c.Term == 0 || f.Object>>ObjectTermShift == c.Term
	if !inTerm || !m.awaitsRanges(f.Object) {
		if !m.KnowsObject(f.Object) {
			m.garbage = append(m.garbage, f.Object)
		}
		return Result{}
	}
	if f.Object > m.lastObject {
		m.beginObject(f)
	}
	m.recordRanges(f)
	if f.More && m.featureVersion >= feature.FlushPieces {
		invariants.Mark("stream: an object is recorded in pieces")
	} else {
		m.finishObject()
	}
	return Result{}
}

// awaitsRanges reports whether an object is new or unfinished.
func (m *Machine) awaitsRanges(object uint64) bool {
	if object > m.lastObject {
		return !m.KnowsObject(object)
	}
	return object != 0 && object == m.unfinished()
}

// recordRanges records the divisions and ranges of the unfinished object. A range that is repeated
// replaces itself.
func (m *Machine) recordRanges(f *Flush) {
	for _, d := range f.Divisions {
		m.divideRange(d)
	}
	var added object
	var replaced replacement
	for i := range f.Ranges {
		if r := &f.Ranges[i]; m.flushRange(f.Object, r, &replaced) {
			added.count(r.Name, r.To-r.From, 1)
		}
	}
	replaced.finish(m)
	o, _ := tree(&m.objects).Get(f.Object)
	o.ranges, o.bytes, o.names = o.ranges+added.ranges, o.bytes+added.bytes, o.names+added.names
	tree(&m.objects).Set(f.Object, o)
}

// flushRange records the location of one range, and reports whether it accepted the range.
func (m *Machine) flushRange(object uint64, r *FlushedRange, replaced *replacement) bool {
	if !replaced.continuesWith(r) {
		replaced.finish(m)
	}
	s, ok := m.incarnation(r.Name, r.ID)
	if !ok || r.To <= r.From || r.To > s.tail {
		invariants.Mark("stream: a stream is removed while its bytes are being flushed")
		return false
	}
	if r.From != s.flushed() {
		return m.replaceRanges(s, object, r, replaced)
	}
	// Use unshared instead of mutable, because a flush need not mark s as changed for the next
	// checkpoint. Either the last checkpoint already has these bytes, or they were appended after
	// it, and that append has marked s.
	s = m.unshared(s)
	s.flushStamp, m.streams.flushStamp = m.logIndex, m.logIndex
	s.cold = append(s.cold, coldRange{to: r.To, object: object, offset: r.Offset, records: s.recordsTo(r.To)})
	if m.local.dropFlushed {
		m.local.memory -= int64(s.hot.Drop(s.flushed()))
	}
	m.local.flushed(m, s, int64(r.To-r.From))
	return true
}

// replaceRanges replaces consecutive flushed ranges of a stream by the single range r, after a
// compaction. It returns false unless r starts and ends at boundaries of existing ranges. Flushed
// bytes that are still in memory stay there.
func (m *Machine) replaceRanges(s *state, object uint64, r *FlushedRange, replaced *replacement) bool {
	first, start := s.coldFrom(r.From)
	last, _ := s.coldFrom(r.To - 1)
	if first == len(s.cold) || last == len(s.cold) || start != r.From || s.cold[last].to != r.To {
		return false
	}
	s = m.mutable(s)
	m.unlink(s, first, last+1)
	if replaced.stream == nil {
		*replaced = replacement{stream: s, ranges: make([]coldRange, 0, len(s.cold)-(last-first))}
	}
	replaced.ranges = append(replaced.ranges, s.cold[replaced.next:first]...)
	replaced.ranges = append(replaced.ranges, coldRange{r.To, object, r.Offset, s.cold[last].records})
	replaced.next = last + 1
	return true
}

// replacement builds the new list of a stream's ranges, because Raft snapshots share the old one. A
// compaction may replace thousands of ranges of one stream, and the list is copied once for all of
// them.
type replacement struct {
	stream *state      // nil if no list is being built
	ranges []coldRange // takes the place of stream.cold[:next]
	next   int
}

// continuesWith reports whether r is among the stream's flushed bytes that follow those replaced so
// far. The old list is still correct there.
func (p *replacement) continuesWith(r *FlushedRange) bool {
	s := p.stream
	return s != nil && s.name == r.Name && s.cold[p.next-1].to <= r.From && r.From < s.flushed()
}

// finish gives the stream its new list, if there is one.
func (p *replacement) finish(m *Machine) {
	s := p.stream
	if s == nil {
		return
	}
	cached := s.cachedRanges()
	s.cold = append(p.ranges, s.cold[p.next:]...)
	if cap(s.cold) > len(s.cold)+len(s.cold)/4 { // the entry's footprint counts only the length
		s.cold = slices.Clone(s.cold)
	}
	m.local.cached.addDead(cached-s.cachedRanges(), m.isCached)
	*p = replacement{}
}

// divideRange divides a flushed range in two. It ignores a position that is not inside a range, and
// a record count that is not between those of the range's ends.
func (m *Machine) divideRange(d Division) {
	s, ok := m.incarnation(d.Name, d.ID)
	if !ok || m.featureVersion < feature.LargeGroups {
		return
	}
	i, _ := s.coldFrom(d.At.Position)
	if i == len(s.cold) {
		return
	}
	r := s.storedRange(i)
	if d.At.Position <= r.From.Position || d.At.Records < r.From.Records || d.At.Records > r.To.Records {
		return
	}
	s = m.mutable(s)
	if cached := s.cachedRanges(); s.hot.Start() < d.At.Position {
		// The eviction queue has no entry for the first half.
		m.local.memory -= int64(s.hot.Drop(r.To.Position))
		m.local.cached.addDead(cached-s.cachedRanges(), m.isCached)
	}
	s.cold = slices.Concat(s.cold[:i], []coldRange{{d.At.Position, r.Object, r.Offset, d.At.Records}}, s.cold[i:])
	s.cold[i+1].offset += d.At.Position - r.From.Position
	o, _ := tree(&m.objects).Get(r.Object)
	o.count(s.name, 0, 1)
	m.updateObject(r.Object, o)
}

// sweep applies OpSweep: it removes the given cold objects from the garbage list, after they were
// deleted from the object store.
func (m *Machine) sweep(objects []uint64) Result {
	left, swept := make([]uint64, 0, len(m.garbage)), slices.Sorted(slices.Values(objects))
	for _, id := range m.garbage {
		if _, found := slices.BinarySearch(swept, id); !found {
			left = append(left, id)
		}
	}
	m.garbage = left
	return Result{}
}

// Flushed describes the part of a stream that is stored in cold objects.
type Flushed struct {
	Name    Name
	ID      uint64
	From    uint64   // start of the first extent
	Extents []Extent // contiguous extents in stream order
	Created int64    // Unix milliseconds
	Touched int64    // approximate time of the last use by a client
}

// ObjectSize returns the size of a cold object in bytes, or 0 if the state does not reference it.
func (s *Snapshot) ObjectSize(id uint64) int64 {
	o, _ := tree(&s.objects).Get(id)
	return o.size
}

// Objects returns the numbers of the cold objects that the state references, in ascending order.
func (s *Snapshot) Objects() []uint64 { return tree(&s.objects).Keys() }

// Needs answers many questions about the bytes that a Snapshot still needs. It decodes a large
// entry only once, although a long stream has ranges in each of many objects.
type Needs struct {
	*Snapshot
	large map[Name]storedFrom
}

// storedFrom is the incarnation of a stream, and the position of its first stored byte.
type storedFrom struct{ id, position uint64 }

// From reports whether the state still needs a stream's bytes from the given position on. That is
// so if both hold:
//   - The stream exists with the given incarnation. A soft-deleted stream counts.
//   - No trim has freed bytes at or after that position.
//
// A damaged index can also make From return false, so check Err after a false result.
func (n *Needs) From(name Name, id, from uint64) bool {
	const largeBytes = 16 << 10
	stored, known := n.large[name]
	if !known {
		s, ok := n.streams.Get(name)
		if !ok {
			return false
		}
		if stored = (storedFrom{s.id, s.readExtra().start.Position}); s.footprint() > largeBytes {
			if n.large == nil {
				n.large = make(map[Name]storedFrom)
			}
			n.large[name] = stored
		}
	}
	return stored.id == id && stored.position <= from
}

// Live describes the part of one cold object that is still in use: the flushed ranges in it that
// streams still reference.
type Live struct {
	Ranges int
	Bytes  int64 // total size of the ranges
	Names  int64 // total length of the ranges' stream names, one name per range
}

// EachObject calls visit for each cold object that holds live data of this group's streams.
func (s *Snapshot) EachObject(visit func(object uint64, live Live)) {
	tree(&s.objects).Scan(func(id uint64, o object) bool {
		if o.ranges > 0 {
			visit(id, Live{int(o.ranges), o.bytes, o.names})
		}
		return true
	})
}

// LiveIn returns the part of a cold object that this group's streams use.
func (s *Snapshot) LiveIn(id uint64) Live {
	o, _ := tree(&s.objects).Get(id)
	return Live{int(o.ranges), o.bytes, o.names}
}

// Flushed returns the flushed part of a stream, or nil if there is no such stream. Check Err after
// a nil result.
func (s *Snapshot) Flushed(name Name) *Flushed {
	st, ok := s.streams.Get(name)
	if !ok {
		return nil
	}
	return new(Flushed).describe(st)
}

// Streams returns how many streams the group has.
func (s *Snapshot) Streams() int { return s.streams.Len() }

// EachFlushedTo calls visit with every stream that has flushed ranges in the given objects, in name
// order, until visit returns false. It may also visit streams whose ranges are all in other
// objects, so visit must check the ranges. The argument of visit is valid only during that call.
//
// To save time, it skips an index table if all of the table's rows are older than the oldest of the
// given objects. A row cannot refer to an object that was flushed after the row was written.
func (s *Snapshot) EachFlushedTo(objects map[uint64]bool, visit func(*Flushed) bool) {
	var f Flushed
	s.streams.ascend("", s.oldestOf(objects), func(st *state) bool { return len(st.cold) == 0 || visit(f.describe(st)) })
}

// oldestOf returns a log index at or after which each stream with a range in the objects was last
// changed or flushed.
func (s *Snapshot) oldestOf(objects map[uint64]bool) uint64 {
	since := s.logIndex
	for id := range objects {
		o, _ := tree(&s.objects).Get(id)
		since = min(since, o.since)
	}
	return since
}

// FewRanges is the largest number of flushed ranges that a stream can have without counting as
// fragmented.
const FewRanges = 4

// EachFragmented calls visit for each stream that has more than FewRanges flushed ranges, in no
// particular order. The argument of visit is valid only during that call.
func (s *Snapshot) EachFragmented(visit func(*Flushed) bool) {
	var f Flushed
	s.streams.eachKeyed(keyFragmented, (*state).isFragmented, func(st *state) bool { return visit(f.describe(st)) })
}

func (f *Flushed) describe(s *state) *Flushed {
	*f = Flushed{s.name, s.id, s.begin().Position, slices.Grow(f.Extents[:0], len(s.cold)), s.created, s.touched}
	for _, r := range s.cold {
		f.Extents = append(f.Extents, Extent{To: r.to, Object: r.object, Offset: r.offset})
	}
	return f
}

// Each group numbers its own cold objects, with the leader's term in the upper bits and a counter
// in the lower bits.
//
// After a split, the child's streams have bytes in objects that other groups created. The child
// refers to such an object by its original number, with the id of the creating group added in the
// highest bits. So the same object has different numbers in different groups. To interpret an
// object number in a state, a read plan or a table, one must know which group produced that state,
// plan or table.

// ObjectTermShift is the bit position of the Raft term in a cold object's number.
const ObjectTermShift = 32

// FirstRandomCounter is the lowest number at which a leader begins to count the objects of its
// term. Lower ones may be from release 0.6 or earlier, which began at 0.
const FirstRandomCounter = 1 << 22

const (
	foreign = 1 << 63 // set for an object of another group
	// ownerShift is the bit position of the creator's id; leaves 19 bits for the term, so splits
	// need terms below 2^19.
	ownerShift = 51
)

// ObjectOwner takes the number by which the given group refers to a cold object. It returns the
// group that created the object, and the number that the creator uses for it. The two numbers
// differ if the group got the object through a split.
func ObjectOwner(group uint32, object uint64) (owner uint32, number uint64) {
	if object&foreign == 0 {
		return group, object
	}
	return uint32(object >> ownerShift % MaxGroups), object % (1 << ownerShift)
}

// ObjectIn is the inverse of ObjectOwner: it returns the number by which the given group refers to
// an object that the owner group created.
func ObjectIn(group, owner uint32, number uint64) uint64 {
	if group == owner {
		return number
	}
	return foreign | uint64(owner)<<ownerShift | number
}

// translate converts fromGroup's number for a cold object to toGroup's number for the same object
// (see ObjectIn).
func translate(fromGroup, toGroup uint32, object uint64) uint64 {
	owner, number := ObjectOwner(fromGroup, object)
	return ObjectIn(toGroup, owner, number)
}

// Group is the group's number.
func (m *Machine) Group() uint32 { return uint32(m.lastStream % MaxGroups) }
