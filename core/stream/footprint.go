package stream

import "unsafe"

// A cache that only counted entries would not bound memory: attributes and producers can make one entry thousands of times
// larger than most. So a machine also keeps the sum of what its entries take beyond ordinaryBytes each.

const (
	// ordinaryBytes is the memory that an entry may take without counting as large. It is enough for a stream with a producer.
	ordinaryBytes = 768
	// excessPerEntry and minExcess define ExcessLimit.
	excessPerEntry = 128
	minExcess      = 1 << 20
	// refBytes is about what a fork's reference takes in its source, and slotBytes what an item takes in a tree.
	refBytes  = 64
	slotBytes = 32
)

// ExcessLimit returns how much Excess goes with a cache of so many idle entries.
func ExcessLimit(entries int) int64 { return max(int64(entries)*excessPerEntry, minExcess) }

// Excess is the memory in bytes that large entries take beyond that of ordinary ones.
type Excess struct {
	Idle   int64 // a spill frees it
	Pinned int64 // of streams with unflushed bytes, and of pending forks
}

// Excess returns that of the entries in memory.
func (m *Machine) Excess() Excess { return m.streams.excess }

// add adds an entry, or subtracts it if sign is -1.
func (e *Excess) add(s *state, sign int64) {
	switch bytes := int64(s.footprint() - ordinaryBytes); {
	case bytes <= 0:
	case s.isPinned():
		e.Pinned += sign * bytes
	default:
		e.Idle += sign * bytes
	}
}

// footprint returns about how many bytes an entry takes in memory, without its ring. Its cost does not grow with the entry.
func (s *state) footprint() int {
	n := slotBytes + int(unsafe.Sizeof(*s)) + len(s.name) + len(s.cold)*int(unsafe.Sizeof(coldRange{}))
	if s.media != nil {
		n += len(s.media.contentType) // only the first maxMedia are shared
	}
	if s.digest != nil {
		n += int(unsafe.Sizeof(*s.digest))
	}
	if w := s.writers; w != nil {
		n += int(unsafe.Sizeof(*w)) + len(w.seq) + w.producers.footprint()
	}
	if f := s.fork; f != nil {
		n += int(unsafe.Sizeof(*f)) + len(f.Source) + len(f.Ref) + int(f.Depth)*int(unsafe.Sizeof(Past{}))
	}
	if r := s.rare; r != nil {
		n += int(unsafe.Sizeof(*r)) + len(r.identity) + len(r.attributes) + len(r.refs)*refBytes + len(r.dates)*int(unsafe.Sizeof(Dated{}))
		if p := r.snapshot; p != nil {
			n += int(unsafe.Sizeof(*p)) + len(p.ContentType) + len(p.Digest)
		}
	}
	return n
}

func (t *producers) footprint() int {
	if t.temporary == nil {
		return t.ordinary.footprint()
	}
	return t.ordinary.footprint() + int(unsafe.Sizeof(*t.temporary)) + t.temporary.footprint()
}

func (t *producerTable) footprint() (n int) {
	if t.many != nil {
		return t.many.bytes + t.len()*slotBytes
	}
	for i := range t.few {
		n += t.few[i].footprint()
	}
	return n
}

// footprint is 0 for a nil producer.
func (p *producer) footprint() int {
	switch {
	case p == nil:
		return 0
	case p.answers == nil:
		return int(unsafe.Sizeof(*p)) + len(p.id)
	}
	return int(unsafe.Sizeof(*p)+unsafe.Sizeof(*p.answers)) + len(p.id)
}

// set puts an entry into the cache, and returns the one that it replaces, or nil.
func (t *streamSet) set(s *state) *state {
	old, _ := t.cache.Set(s.name, s)
	switch {
	case old == nil:
	case old.changing:
		old.changing = false
	default:
		t.excess.add(old, -1)
	}
	t.excess.add(s, 1)
	return old
}

// beginChange takes an entry out of the excess until the command that may change it has ended. Changes outside of a command are
// counted by the next spill.
func (t *streamSet) beginChange(s *state) {
	if t.inCommand && !s.changing {
		t.excess.add(s, -1)
		s.changing, t.changing = true, append(t.changing, s)
	}
}

// endCommand counts the entries again that a command may have changed.
func (t *streamSet) endCommand() {
	for _, s := range t.changing {
		if s.changing {
			s.changing = false
			t.excess.add(s, 1)
		}
	}
	clear(t.changing)
	t.changing, t.inCommand = t.changing[:0], false
}

// countExcess derives the excess from the cache.
func (t *streamSet) countExcess() (e Excess) {
	t.cache.Scan(func(_ Name, s *state) bool {
		e.add(s, 1)
		return true
	})
	return e
}
