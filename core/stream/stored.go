package stream

import "slices"

// Stored describes a stream and its flushed ranges, with their record counts. A repair needs more
// than Flushed has.
type Stored struct {
	Info   Info
	Ranges []StoredRange // contiguous ranges in stream order
}

// StoredRange is a flushed range. Its marks have no records if the stream does not count them.
type StoredRange struct {
	From, To Mark
	Object   uint64
	Offset   uint64 // offset of From in the object
}

// Stored describes a stream, even one that clients cannot see. It returns nil if there is none;
// check Err then.
func (s *Snapshot) Stored(name Name) *Stored {
	st, ok := s.streams.Get(name)
	if !ok {
		return nil
	}
	return st.describeStored()
}

// Unflushed returns the bytes of a stream that no cold object has. They are empty if there is no
// such stream; check Err then.
func (s *Snapshot) Unflushed(name Name) FlushCandidate {
	st, ok := s.streams.Get(name)
	if !ok || st.flushed() >= st.tail {
		return FlushCandidate{}
	}
	return st.flushCandidate(st.flushed(), int64(st.tail-st.flushed()))
}

// EachStoredIn visits the streams that have ranges in the given objects, in the order of their
// names from the given one on, until visit returns false. It may read the entries of all streams,
// and calls step for each. Check Err afterwards.
func (s *Snapshot) EachStoredIn(objects map[uint64]bool, from Name, step func() bool, visit func(*Stored) bool) {
	s.streams.ascend(from, s.oldestOf(objects), func(st *state) bool {
		return step() && (!slices.ContainsFunc(st.cold, func(r coldRange) bool { return objects[r.object] }) || visit(st.describeStored()))
	})
}

// InheritedPlan is like Entry.InheritedPlan, and also covers unflushed bytes.
func (s *Snapshot) InheritedPlan(group uint32, name Name, id, from, to uint64) (Plan, error) {
	st, ok := s.streams.Get(name)
	if !ok {
		return Plan{}, ErrNotFound
	}
	return Entry{st}.InheritedPlan(group, id, from, to)
}

func (s *state) describeStored() *Stored {
	stored := &Stored{Info: s.info(), Ranges: make([]StoredRange, len(s.cold))}
	for i := range s.cold {
		stored.Ranges[i] = s.storedRange(i)
	}
	return stored
}

func (s *state) storedRange(i int) StoredRange {
	r := StoredRange{From: s.begin(), To: s.mark(i), Object: s.cold[i].object, Offset: s.cold[i].offset}
	if i > 0 {
		r.From = s.mark(i - 1)
	}
	return r
}
