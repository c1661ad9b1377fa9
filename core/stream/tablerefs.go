package stream

// tableRefs holds one owner's counted references to index tables. The owner is a Machine, a
// Snapshot, a Spill or a Fetch. The release method empties the list, so that calling it twice
// cannot close a table that another owner still needs.
type tableRefs []Table

// retain returns a new reference to each index table. The caller must already hold a reference to
// each.
func (l *layers) retain() tableRefs {
	refs := make(tableRefs, len(l.all()))
	for i, in := range l.all() {
		in.Retain()
		refs[i] = in.Table
	}
	return refs
}

func (r *tableRefs) release() {
	for _, t := range *r {
		t.Release()
	}
	*r = nil
}

// setDisk replaces the set's stack of index tables (t.disk). It retains the new tables, and
// releases the old ones.
func (t *streamSet) setDisk(disk *layers) {
	former := t.refs
	t.disk, t.refs, t.loadedBefore = disk, disk.retain(), nil
	former.release()
}

// Release releases the machine's index tables. The machine must not be used afterwards, but its
// snapshots stay valid.
func (m *Machine) Release() {
	m.streams.dropPreparation()
	m.streams.refs.release()
}

// Release releases the snapshot's index tables. The snapshot's streams must not be read afterwards.
// Release is idempotent.
func (s *Snapshot) Release() { s.streams.refs.release() }

// Release releases the cut's index tables, like Snapshot.Release.
func (c *Cut) Release() { c.snapshot.Release() }
