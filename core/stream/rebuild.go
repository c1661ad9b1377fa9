package stream

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"ursula/core/base/formats"
	"ursula/core/stream/slot"
)

// Rebuild reconstructs a group's state from a checkpoint. Create it with NewRebuild, call AddAll,
// or Add with the entry of each stream, and then call Machine to get the result.
type Rebuild struct{ in restorer }

// NewRebuild starts to rebuild a group's state from a checkpoint. state and metadata are the
// outputs of Cut.State and Cut.Metadata. The result has no streams yet; call Add for each. index
// may be nil. The error wraps ErrCodec or formats.ErrNewer.
func NewRebuild(index *Index, state, metadata []byte) (*Rebuild, error) {
	// 0 is a placeholder: decoding state below sets the group number.
	r := &Rebuild{restorer{m: NewMachine(0)}}
	r.in.m.UseIndex(index)
	for _, items := range [][]byte{state, metadata} {
		for in := bytes.NewReader(items); in.Len() > 0; {
			kind, body, err := readItem(in)
			if err != nil {
				return nil, ErrCodec
			}
			if kind > itemCached {
				return nil, fmt.Errorf("the checkpoint has an item of the unknown kind %d; %w", kind, formats.ErrNewer)
			}
			if err := r.in.read(kind, body); err != nil {
				return nil, err
			}
		}
	}
	r.in.m.streams.idle = newRestoreTotals(r.in.m.time)
	return r, nil
}

// Resume renews the sliding TTL of each stream that is added afterwards, as Reconcile would with
// the same time. That saves Reconcile a pass over all streams.
func (r *Rebuild) Resume(now int64) { r.in.resumed = now }

// Add adds a stream to the state, given the stream's encoded entry from the checkpoint. It fails
// with an error that wraps ErrCodec or formats.ErrNewer if it cannot decode the entry. It also
// fails if the index cannot be written.
func (r *Rebuild) Add(entry []byte) error {
	if err := r.in.read(itemStream, entry); err != nil {
		return entryError(entry, err)
	}
	return nil
}

// AddAll is like Add for all entries of a checkpoint, but writes each to the index only once. each
// must add them in the order of their names, and streams estimates their number. Add no others.
func (r *Rebuild) AddAll(streams int, each func(add func(entry []byte) error) error) error {
	m := r.in.m
	if x := m.streams.index; x == nil || streams <= x.Batch {
		return each(r.Add)
	}
	return m.replaceIndex(streams, func(put func(*state) error) error {
		r.in.put = put
		defer func() { r.in.put = nil }()
		return each(r.Add)
	})
}

// Settle is like Machine.Settle, without its passes over all streams. The caller must add only
// streams of the share.
func (r *Rebuild) Settle(share slot.Share, moved []MovedSlots) { r.in.m.settleSlots(share, moved) }

// Machine returns the rebuilt state. Call it after adding all streams. sizeOf must return the size
// of a cold object.
//
// The state lists only the cold objects that its own streams reference. After a split, a group must
// also keep the objects that its child groups still reference. Reconcile adds those later.
func (r *Rebuild) Machine(sizeOf func(object uint64) int64) *Machine {
	m := r.in.m
	m.countObjects(sizeOf)
	return m
}

// countObjects rebuilds the list of referenced cold objects from the streams' flushed ranges. It
// then recomputes the totals and work queues that the machine derives from its replicated state
// (see the type local).
func (m *Machine) countObjects(size func(object uint64) int64) {
	totals := m.totals()
	tree(&m.objects).Clear()
	for _, id := range slices.Sorted(maps.Keys(totals.objects)) {
		tree(&m.objects).Set(id, object{ranges: totals.objects[id].ranges, size: size(id)})
		if id&foreign == 0 {
			m.lastObject = max(m.lastObject, id)
		}
	}
	m.settleTotals()
}

// recountObjects is countObjects with a pass over all streams, whatever the machine has counted
// before.
func (m *Machine) recountObjects(size func(object uint64) int64) {
	m.streams.countAllIdle(m.time)
	m.countObjects(size)
}

// EmptyGroup returns an empty state, which a restore uses for a group that has no checkpoint.
// parent is the number of the group from which this group was split. For an initial group, which
// has no parent, pass the group's own number.
func EmptyGroup(group, parent uint32) *Machine {
	m := NewMachine(group)
	m.parent = parent
	return m
}

// Settle sets the slots of a group that is being restored. share is the set of slots that the group
// owns. moved lists the slots that the group's splits have moved to other groups. Settle also drops
// from the state:
//   - the streams and metadata entries whose slots are not in share;
//   - the list of cold objects that await deletion;
//   - the initial state of a child group, if a split was unfinished;
//   - the references of child groups to this group's cold objects, which Reconcile rebuilds later.
func (m *Machine) Settle(share slot.Share, moved []MovedSlots) {
	m.update(func(s *state) bool { return !share.HasKey(s.name.Affinity()) }, func(s *state) {
		m.streams.remove(s, m.generation, m.logIndex)
		tree(&m.pending).Delete(s.name)
	})
	m.settleSlots(share, moved)
	known := copyTree(&m.objects)
	m.recountObjects(func(id uint64) int64 {
		o, _ := tree(&known).Get(id)
		return o.size
	})
}

// settleSlots is the part of Settle that reads no stream.
func (m *Machine) settleSlots(share slot.Share, moved []MovedSlots) {
	m.share, m.movedSlots = share, moved
	for _, key := range tree(&m.metadata).Keys() {
		if home := HomeOf(key); home != "" && !share.HasKey(slot.Home(home)) {
			tree(&m.metadata).Delete(key)
		}
	}
	m.child, m.shared, m.garbage = nil, nil, nil
}

// Salvage is used during a restore from a replica. It rescues flushed bytes that the replica still
// has in memory, if their cold object is lost according to the lost function. It marks these bytes,
// and all later bytes of their stream, as unflushed, so that they will be flushed again. Call
// Settle afterwards.
//
// This method is unrelated to the type Salvage, which deals with a damaged index.
func (m *Machine) Salvage(lost func(object uint64) bool) {
	m.streams.eachCached(func(s *state) {
		from := s.begin().Position
		for i, r := range s.cold {
			if from >= s.hot.Start() && lost(r.object) {
				s.cold = s.cold[:i:i]
				break
			}
			from = r.to
		}
	})
}
