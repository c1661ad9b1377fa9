package stream

import (
	"slices"

	"ursula/core/base/feature"
)

// CanHandOver reports whether HandOver may be called. The machine must have tables that it wrote
// itself, and none of its entries may have the index of a log entry, which would mean something
// else in another log. That holds for a large group that a restore has rebuilt from a checkpoint.
func (m *Machine) CanHandOver() bool {
	t := &m.streams
	unfit := func(in layer) bool { return in.newest != 0 || in.shared || in.group != m.Group() }
	stamped := t.changed != 0 || t.flushStamp != 0 || t.stampFloor != 0
	if m.featureVersion < feature.Index || t.disk == nil || m.child != nil || stamped {
		return false
	}
	return !slices.ContainsFunc(t.disk.stack, unfit)
}

// HandOver is Freeze for the first snapshot of a new replica. The snapshot refers to copies of the
// machine's tables, which copyTable makes in the replica's Tables. If the replica reads the output
// of WriteLocal, it gets the same state as from that of WriteTo, but without a pass over the
// streams.
func (m *Machine) HandOver(copyTable func(Table) (Table, error)) (*Snapshot, error) {
	m.settleTotals() // the reader of a portable snapshot would count too
	if err := m.Err(); err != nil {
		return nil, err
	}
	disk := &layers{group: m.Group(), share: m.share}
	defer func() { releaseLayers(disk.stack) }()
	for _, in := range m.streams.disk.stack {
		copied, err := copyTable(in.Table)
		if err != nil {
			return nil, err
		}
		in.Table = copied
		disk.stack = append(disk.stack, in)
	}
	s := m.Freeze()
	s.streams.setDisk(disk)
	s.logIndex = 0 // see Machine.At
	return s, nil
}
