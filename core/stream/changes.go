package stream

import (
	"math"
	"slices"
)

// Stamp returns the log index of the last command. A stream that changes later gets a higher stamp,
// on every replica. The child of a split continues the log indexes of its parent.
func (m *Machine) Stamp() uint64 { return m.logIndex }

// skipsPerStream is how many unchanged entries ListChanged may pass over for each stream that it
// may return. They are not decoded, and so cost that much less.
const skipsPerStream = 64

// ListChanged is List for the streams that have changed after the given Stamp of this group or of
// an ancestor. It returns at most limit streams, and a short result does not mean that the listing
// is complete.
//
// It may return other streams too: those whose stamps a portable snapshot or a repair has lost, and
// all of them if this replica has not reached the stamp. It includes expired streams until a
// command records the expiry, because setting the clock back would revive them without a change.
//
// It reads only the tables that have a newer row than the stamp, unless stamps may be missing.
func (m *Machine) ListChanged(prefix string, startName Name, after uint64, limit int) (found []Info, next Name) {
	t := &m.streams
	if after > m.logIndex {
		after = 0
	}
	unstamped := after == 0 || after < t.stampFloor
	changed := func(stamp uint64) bool { return stamp > after || stamp == 0 && unstamped }
	budget := limit * skipsPerStream
	full := func() bool {
		budget--
		return budget < 0 || len(found) == limit
	}
	add := func(s *state) {
		if info, visible := s.listed(math.MinInt64); visible {
			found = append(found, info)
		}
	}

	startName = max(startName, Name(prefix))
	end := Name(prefix + "\xff") // no name has this byte
	cache := tree(&t.cache).Iter()
	cached := cache.Seek(startName)
	// cachedThrough takes the cached entries up to a name, and reports whether that name is among
	// them.
	cachedThrough := func(last []byte) (has bool) {
		for ; cached && next == "" && string(cache.Key()) <= string(last); cached = cache.Next() {
			switch s := cache.Value(); {
			case full():
				next = s.name
			case changed(s.changed):
				add(s)
			}
			has = string(cache.Key()) == string(last)
		}
		return has
	}

	// A row that a skipped table overrides is older than that table's, and so is unchanged too.
	stack := slices.DeleteFunc(slices.Clone(t.disk.all()), func(in layer) bool { return !unstamped && in.newest <= after })
	var types mediaTypes
	var invalid error
	err := t.disk.merge(stack, entryKey(startName), entryKey(end), func(key, value []byte, in *layer) bool {
		switch d := (Decoder{buf: value}); {
		case cachedThrough(key[1:]) || next != "":
		case full():
			next = nameOf(key)
		case changed(d.Uvarint()):
			var s *state
			if s, invalid = t.disk.decode(in, nameOf(key), value, &types); invalid == nil {
				add(s)
			}
		}
		return next == "" && invalid == nil
	})
	if t.check(err) && t.check(invalid) {
		cachedThrough([]byte(end))
	}
	return found, next.pastRefRows()
}
