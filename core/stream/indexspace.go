package stream

// IndexBytes returns the size of the index's tables. After a split, the size includes the rows of
// streams that now belong to the other group.
func (m *Machine) IndexBytes() int64 { return m.streams.disk.size() }

func (l *layers) size() (bytes int64) {
	for _, in := range l.all() {
		bytes += in.Size()
	}
	return bytes
}

// IndexSpace estimates the effect of rewriting all index tables without their outdated rows and
// tombstones (see SpillOptions.Rewrite). It returns how many bytes of the tables would be kept, and
// how many would be freed. It reads all rows twice. The error wraps ErrIndex.
func (s *Snapshot) IndexSpace() (kept, freed int64, err error) {
	t := s.streams
	var all, live int
	for i := range t.disk.all() {
		rows := t.disk.stack[i].Scan(nil, nil)
		for key, value, ok := rows.Next(); ok; key, value, ok = rows.Next() {
			all += len(key) + len(value)
		}
		if err := rows.Close(); err != nil {
			return 0, 0, indexError(err)
		}
	}
	if all == 0 {
		return 0, 0, nil
	}
	err = t.disk.merge(t.disk.stack, nil, nil, func(key, value []byte, _ *layer) bool {
		absent := len(value) == 0
		if key[0] == keyEntry {
			_, absent = stampOf(value)
		}
		if newer, ok := tree(&t.cache).Get(nameOf(key)); ok && newer.generation != 0 {
			absent = absent || newer.absent
			if key[0] == keyEntry {
				value = newer.appendRow(nil)
			}
		}
		if !absent {
			live += len(key) + len(value)
		}
		return true
	})
	size := t.disk.size()
	// Assume that all rows compress equally well.
	kept = int64(float64(size) * float64(live) / float64(all))
	return kept, max(size-kept, 0), err
}
