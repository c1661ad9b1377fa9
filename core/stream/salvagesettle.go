package stream

import "fmt"

// This file makes a machine consistent after it has lost stream entries.

// PairContents is for a settled machine that has lost some entries, or has outdated ones. It
// removes the parts of stream snapshots and folds that no longer fit together, and returns what is
// lost with them.
func (m *Machine) PairContents() []error {
	defer m.Settle(m.share, m.movedSlots)
	return m.dropAllUnpaired()
}

func (m *Machine) dropAllUnpaired() (losses []error) {
	m.dropUnpaired(func(name Name) { losses = append(losses, fmt.Errorf("stream %q: its snapshot", name)) })
	m.dropUnpairedFolds(func(name Name) {
		losses = append(losses, fmt.Errorf("stream %q: the rows that only its fold had", name))
	})
	return losses
}

// dropUnpaired removes incomplete stream snapshots. A snapshot has two parts: a description in the
// stream's entry, and an internal stream with the content. If one part is lost, dropUnpaired
// removes the other. Whenever it removes a description, it calls lost with the stream's name.
func (m *Machine) dropUnpaired(lost func(Name)) {
	m.update(func(s *state) bool {
		if s.name.IsSnapshot() {
			owner, ok := m.streams.Get(s.name[:len(s.name)-len(snapshotSuffix)])
			return !ok || owner.readExtra().snapshot == nil || owner.readExtra().snapshot.ID != s.id
		}
		if p := s.readExtra().snapshot; p != nil {
			_, ok := m.incarnation(s.name.Snapshot(), p.ID)
			return !ok
		}
		return false
	}, func(s *state) {
		if s.name.IsSnapshot() {
			m.streams.remove(s, m.generation, m.logIndex)
			return
		}
		s.editExtra().snapshot = nil
		lost(s.name)
	})
}

// SizeObjects calls size for each cold object whose size is unknown, and stores the result. Call it
// after Settle.
//
// Sizes can be unknown after the repair of a damaged index (see Salvage). A recovered stream entry
// may refer to an object that the machine did not know. Settle adds that object to the state, but
// without a size.
func (m *Machine) SizeObjects(size func(object uint64) int64) {
	for _, id := range tree(&m.objects).Keys() {
		if o, _ := tree(&m.objects).Get(id); o.size == 0 {
			o.size = size(id)
			tree(&m.objects).Set(id, o)
		}
	}
}
