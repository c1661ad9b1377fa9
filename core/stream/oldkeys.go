package stream

// oldKeys finds the secondary keys that the index has for the entries that a spill replaces.
type oldKeys struct {
	disk *layers
	// ahead has the keys of the cached streams with names in [from, to], so that those need no
	// lookup.
	ahead    map[Name][][]byte
	from, to Name
}

// aheadPerEntry limits the rows that readAhead reads for each changed entry. A lookup costs more
// than that many.
const aheadPerEntry = 4

// readAhead scans the index from the first changed entry of t on. Bulk work changes streams in the
// order of their names, often all of them. A lookup for each would ask every table, and so would
// get slower as the group grows.
func (o *oldKeys) readAhead(t *streamSet) (err error) {
	var last Name
	left := 0
	tree(&t.cache).Scan(func(name Name, s *state) bool {
		if s.generation != 0 && !s.mustStayCached() {
			if left == 0 {
				o.from = name
			}
			last, left = name, left+aheadPerEntry
		}
		return true
	})
	if left == 0 {
		return nil
	}
	o.ahead, o.to = make(map[Name][][]byte), last
	types := new(mediaTypes)
	failed := o.disk.merge(o.disk.all(), entryKey(o.from), append(entryKey(last), 0), func(key, value []byte, in *layer) bool {
		name := nameOf(key)
		if _, cached := tree(&t.cache).Get(name); cached {
			var s *state
			if s, err = o.disk.decode(in, name, value, types); err != nil {
				return false
			}
			if keys := s.secondaryKeys(); keys != nil {
				o.ahead[name] = keys
			}
		}
		if left--; left == 0 {
			o.to = name
		}
		return left > 0
	})
	if failed != nil {
		return failed
	}
	return err
}

// of returns the keys of a cached stream.
func (o *oldKeys) of(name Name) ([][]byte, error) {
	if o.ahead != nil && o.from <= name && name <= o.to {
		return o.ahead[name], nil
	}
	s, err := o.disk.get(name)
	if err != nil {
		return nil, err
	}
	return s.secondaryKeys(), nil
}
