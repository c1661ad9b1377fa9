package stream

import (
	"strings"
	"unsafe"
)

// Limiting the number of cached stream entries does not bound memory: attributes and producers can
// make one entry thousands of times larger than usual. So the machine also tracks the excess: for
// each entry that is larger than ordinaryBytes, it adds up the bytes above that size.

const (
	// ordinaryBytes is the most memory that a stream entry may take without counting as large. The
	// entry of a typical stream with one producer fits in it.
	ordinaryBytes = 768
	// excessPerEntry and minExcess define ExcessLimit.
	excessPerEntry = 128
	minExcess      = 1 << 20
	// Estimated memory of a fork's reference in its source's entry, and of one item in a B-tree.
	refBytes      = 64
	treeItemBytes = 32
)

// EntryBytes is about the memory of an ordinary stream entry.
const EntryBytes = 512

// MetadataMemory estimates the memory that a metadata entry of a subscription takes. It includes
// what the subscription's driver keeps, because any replica may become the leader. Other entries
// have limits of their own, and count as 0.
func MetadataMemory(key string, value []byte) int64 {
	stored := int64(len(key)+len(value))*9/8 + 96 // allocations are rounded up
	switch kind, _, _ := strings.Cut(key, "/"); {
	case kind == "sub":
		// Count the scheduler's entry, its pattern in the index, and a few paths that wait.
		return 2*stored + 3<<10
	case kind == "link" && len(value) > 1 && value[1]&1 != 0:
		// An explicit link is also in the index and in the feed.
		return 2*stored + 256
	case kind == "link", kind == "finished":
		return stored
	}
	return 0
}

// SubscriptionMemory returns the sum of MetadataMemory over the group's metadata entries.
func (m *Machine) SubscriptionMemory() int64 { return m.local.metadata }

// storedMetadata is an upper bound of the size of a subscription's metadata entry in Cut.Metadata.
// Other entries count as 0, as in MetadataMemory.
func storedMetadata(key string, value []byte) int64 {
	if MetadataMemory(key, value) == 0 {
		return 0
	}
	const framing = 20 // the item's header, two lengths and the version
	return int64(len(key)+len(value)) + framing
}

// MetadataBytes returns an upper bound of what subscriptions take in Cut.Metadata.
func (m *Machine) MetadataBytes() int64 { return m.local.metadataBytes }

// objectBytes is the memory of a cold object in Machine.objects. Objects arrive in ascending order,
// which leaves the nodes of the B-tree half full.
const objectBytes = 100

// ListMemory estimates the memory of the group's lists of cold objects, and of its outbox. The
// ranges in those objects count as parts of their streams' entries.
//
// It counts against no limit. A refusal would free none of it, and would stop a node that runs with
// the same data on release 0.8.
func (m *Machine) ListMemory() int64 {
	return int64(tree(&m.objects).Len())*objectBytes + int64(cap(m.garbage))*8 + m.local.outbox
}

// stateMemory estimates the memory of the cached stream entries and of the subscriptions.
func (m *Machine) stateMemory() int64 {
	t := &m.streams
	return int64(tree(&t.cache).Len())*EntryBytes + t.excess.Idle + t.excess.Pinned + m.local.metadata
}

// countEntry adds a metadata entry to the totals, or subtracts it if sign is -1.
func (l *local) countEntry(key string, value []byte, sign int64) {
	l.overheads.countEntry(key, value, sign)
	l.metadata += sign * MetadataMemory(key, value)
	l.metadataBytes += sign * storedMetadata(key, value)
}

// ExcessLimit returns a cache's memory budget for unusually large stream entries, in bytes. Only
// the part of an entry beyond ordinaryBytes counts against the budget (see Excess). The argument is
// the number of idle stream entries that the cache may hold.
func ExcessLimit(entries int) int64 { return max(int64(entries)*excessPerEntry, minExcess) }

// Excess is the total memory, in bytes, that large stream entries take beyond ordinaryBytes each.
type Excess struct {
	Idle int64 // excess of idle streams; freed when Spill moves them to the on-disk index
	// Pinned is the excess of streams with unflushed bytes, and of forks being created; these must
	// stay cached.
	Pinned int64
	Kept   int64 // excess of the entries that spills leave in the cache (see LargeEntry)
}

// Excess returns the memory that large stream entries in the cache take beyond the ordinary size.
func (m *Machine) Excess() Excess {
	e := m.streams.excess // counts kept entries as idle
	e.Idle, e.Kept = e.Idle-m.streams.large.kept, m.streams.large.kept
	return e
}

// excess returns the memory that a stream entry takes beyond ordinaryBytes; it may be negative.
func (s *state) excess() int64 { return int64(s.footprint() - ordinaryBytes) }

// addExcess adds a cached entry to the totals.
func (t *streamSet) addExcess(s *state) {
	t.large.largest = max(t.large.largest, t.excess.add(s, 1))
}

// add adds the memory that a stream entry takes beyond ordinaryBytes, or subtracts it if sign is
// -1. It returns state.excess.
func (e *Excess) add(s *state, sign int64) (bytes int64) {
	switch bytes = s.excess(); {
	case bytes <= 0:
	case s.mustStayCached():
		e.Pinned += sign * bytes
	default:
		e.Idle += sign * bytes
	}
	return bytes
}

// footprint estimates the memory of a stream entry in bytes, without the stream's data. It takes
// constant time.
func (s *state) footprint() int {
	n := treeItemBytes + int(unsafe.Sizeof(*s)) + len(s.name) + len(s.cold)*int(unsafe.Sizeof(coldRange{}))
	if s.media != nil {
		// The content type may be unshared, because at most maxMedia content types are interned.
		n += len(s.media.contentType)
	}
	if s.digest != nil {
		n += int(unsafe.Sizeof(*s.digest))
	}
	if w := s.writers; w != nil {
		n += int(unsafe.Sizeof(*w)) + len(w.seq) + w.producers.footprint()
	}
	if f := s.fork; f != nil {
		n += int(unsafe.Sizeof(*f)) + len(f.Source) + len(f.Ref) + int(f.Depth)*int(unsafe.Sizeof(OffsetHistory{}))
	}
	if r := s.extra; r != nil {
		n += int(unsafe.Sizeof(*r)) + len(r.identity) + len(r.attributes) + len(r.refs)*refBytes + len(r.dates)*int(unsafe.Sizeof(Dated{}))
		if r.fold != nil {
			n += int(unsafe.Sizeof(*r.fold))
		}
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
		return t.many.bytes + t.len()*treeItemBytes
	}
	for i := range t.few {
		n += t.few[i].footprint()
	}
	return n
}

// footprint estimates the producer's memory in bytes. It returns 0 if p is nil.
func (p *producer) footprint() int {
	switch {
	case p == nil:
		return 0
	case p.ranges == nil:
		return int(unsafe.Sizeof(*p)) + len(p.id)
	}
	return int(unsafe.Sizeof(*p)+unsafe.Sizeof(*p.ranges)) + len(p.id)
}

// set puts an entry into the cache, and returns the one that it replaces, or nil.
func (t *streamSet) set(s *state) *state {
	old, _ := tree(&t.cache).Set(s.name, s)
	switch {
	case old == nil:
	case old.changing:
		old.changing = false
	default:
		t.excess.add(old, -1)
	}
	if old != nil {
		t.replacedBytes += int64(old.hot.Size()) + max(old.excess(), 0)
	}
	t.large.forget(s.name)
	t.addExcess(s)
	return old
}

// beginChange must be called before a command changes a stream entry, because the entry's size may
// change. It subtracts the entry from the total in t.excess (see Excess). endCommand later adds the
// entry back, at its new size.
//
// Outside of a command, beginChange does nothing, so a change may leave t.excess wrong. The total
// is recomputed the next time that idle entries are moved from the cache to the index (see Spill).
func (t *streamSet) beginChange(s *state) {
	if t.inCommand && !s.changing {
		t.excess.add(s, -1)
		s.changing, t.changing = true, append(t.changing, s)
	}
}

// endCommand adds the entries that beginChange has subtracted back to t.excess, at their new sizes.
// It also frees the entries that the command has replaced.
func (t *streamSet) endCommand() {
	for _, s := range t.changing {
		if s.changing {
			s.changing = false
			t.addExcess(s)
		}
	}
	clear(t.changing)
	t.changing, t.inCommand = t.changing[:0], false
	t.freeReplaced()
}

// recountExcess recomputes the totals of addExcess from all cached entries.
func (t *streamSet) recountExcess() {
	t.excess, t.large.largest = Excess{}, 0
	tree(&t.cache).Scan(func(_ Name, s *state) bool {
		t.addExcess(s)
		return true
	})
}
