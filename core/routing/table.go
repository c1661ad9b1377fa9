package routing

import (
	"fmt"
	"sync/atomic"
)

// Directory is where a node keeps the newest shared map.
type Directory interface {
	// Load returns the content of a file, or nil if it does not exist.
	Load(file string) ([]byte, error)
	// Save replaces a file atomically and durably.
	Save(file string, content []byte) error
}

// slotsFile is a cache: without it, a node follows the redirections of the groups.
const slotsFile = "slots.json"

// Table is a node's knowledge of which group has each slot. Its methods may be called concurrently,
// and lookups take no lock.
type Table struct {
	current atomic.Pointer[Map] // the shared map, plus the splits that groups have reported since
	shared  atomic.Pointer[Map] // newest version of the cluster's record that this node has read

	adopting chan struct{} // a lock, held while shared is replaced and saved
	dir      Directory
}

// OpenTable returns the table of a cluster that began with the given number of groups. If dir is
// nil, nothing is stored.
func OpenTable(dir Directory, groups int) (*Table, error) {
	m := NewMap(uint32(groups))
	if dir != nil {
		stored, err := dir.Load(slotsFile)
		if err != nil {
			return nil, err
		}
		if stored != nil {
			if m, err = DecodeMap(stored); err != nil {
				return nil, fmt.Errorf("%s: %w: delete it, and the node asks the others", slotsFile, err)
			}
		}
	}
	t := &Table{adopting: make(chan struct{}, 1), dir: dir}
	t.shared.Store(m)
	t.current.Store(m)
	return t, nil
}

// Map returns the map by which requests are routed. It may be out of date; the group then answers
// with a stream.MovedError.
func (t *Table) Map() *Map { return t.current.Load() }

// Shared returns the newest version of the cluster's record that this node has read.
func (t *Table) Shared() *Map { return t.shared.Load() }

// Planned returns a group as the shared map has it. Its Into is 0 unless a split of it is planned.
func (t *Table) Planned(group uint32) Group {
	if m := t.Shared(); int(group) < m.Groups() {
		return m.At(group)
	}
	return Group{}
}

// HasSplit reports whether the shared map says that a parent has given slots to a child.
func (t *Table) HasSplit(parent, child uint32) bool {
	return t.Shared().hasSplit(parent, child)
}

// Redirect routes later requests straight to the child of a planned split that the parent has
// carried out.
func (t *Table) Redirect(parent, child uint32) {
	if m := t.Map(); int(parent) < m.Groups() && m.At(parent).Into == child {
		t.current.CompareAndSwap(m, m.Split(parent))
	}
}

// adopt adopts a version of the shared map if it is newer, calls adopted, and saves it.
// Redirections stay in force.
func (t *Table) adopt(m *Map, adopted func()) error {
	t.adopting <- struct{}{}
	defer func() { <-t.adopting }()
	if m.Version <= t.Shared().Version {
		return nil
	}
	t.shared.Store(m)
	for {
		if known := t.Map(); t.current.CompareAndSwap(known, m.withSplitsOf(known)) {
			break
		}
	}
	adopted()
	if t.dir == nil {
		return nil
	}
	encoded, err := m.Encode()
	if err != nil {
		return err
	}
	return t.dir.Save(slotsFile, encoded)
}
