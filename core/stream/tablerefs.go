package stream

// tableRefs holds the table references of one owner: a machine, a snapshot, a spill or a fetch. release empties it, so
// releasing twice cannot close a table that another owner still needs.
type tableRefs []Table

// retain returns a new reference to each table. The caller must have one already.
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

// setDisk replaces the index, and releases the tables of the former one.
func (t *streamSet) setDisk(disk *layers) {
	former := t.refs
	t.disk, t.refs = disk, disk.retain()
	former.release()
}

// Release releases the machine's tables. It must not be used afterwards. Snapshots of it stay valid.
func (m *Machine) Release() { m.streams.refs.release() }

// Release releases the snapshot's tables. Its streams must not be read afterwards. It may be called again.
func (s *Snapshot) Release() { s.streams.refs.release() }

// Release releases the cut's tables, like Snapshot.Release.
func (c *Cut) Release() { c.snapshot.Release() }
