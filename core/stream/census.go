package stream

import "ursula/core/stream/slot"

// MaxEntryBytes returns an upper bound on the size of the group's encoded stream entries, without
// reading them. It includes outdated rows that await a merge, and after a split the rows of the
// other group. A Census has the real size.
func (m *Machine) MaxEntryBytes() int64 {
	t := &m.streams
	bytes := int64(tree(&t.cache).Len())*ordinaryBytes + t.excess.Idle + t.excess.Pinned
	for _, in := range t.disk.all() {
		bytes += in.ValueBytes()
	}
	return bytes
}

// Census finds out how a group's streams are spread over its slots. It reads them in batches, each
// from another snapshot, so that a slow census keeps no index table from being deleted. Its results
// are exact if no stream changes meanwhile.
type Census struct {
	groups uint32 // initial groups of the cluster, which determine the slots
	next   Name   // the first stream of the next batch
	entry  []byte // a buffer

	streams, entryBytes, bytes tally
}

// Portion is an amount in a group, and the part of it that is in the slot with the most.
type Portion struct {
	Total, Slot int64
	// Key is an affinity key of that slot; the main one, if a key has nearly all of Total.
	Key string
}

// Limits of a batch of a Census. Reading one takes some 20 ms.
const (
	censusEntries = 1 << 14
	censusBytes   = 8 << 20
)

// NewCensus begins a census of the group with the given slots. Its results are void if the group
// splits before the end.
func NewCensus(share slot.Share) *Census {
	groups := max(share.Groups, 1)
	empty := func() tally { return tally{slots: make([]int64, slot.Count(groups))} }
	return &Census{groups: groups, streams: empty(), entryBytes: empty(), bytes: empty()}
}

// Read counts the next batch of streams, and reports whether that was the last. The error wraps
// ErrIndex.
func (c *Census) Read(from *Snapshot) (done bool, err error) {
	entries, before := 0, c.entryBytes.Total
	done = true
	from.streams.ascend(c.next, 0, func(s *state) bool {
		if entries == censusEntries || c.entryBytes.Total-before >= censusBytes {
			c.next, done = s.name, false
			return false
		}
		entries++
		if !s.absent {
			c.count(s)
		}
		return true
	})
	return done, from.streams.err()
}

func (c *Census) count(s *state) {
	key := s.name.Affinity()
	in := slot.Of(key, c.groups)
	if s.expiredAt == 0 && !s.name.isInternal() {
		c.streams.add(in, key, 1)
	}
	c.entry = s.append(c.entry[:0])
	c.entryBytes.add(in, key, int64(len(c.entry)))
	c.bytes.add(in, key, s.stored())
}

// Streams counts what Machine.Streams does.
func (c *Census) Streams() Portion { return c.streams.Portion }

// EntryBytes is the size of all encoded stream entries, also those of expired and internal streams.
func (c *Census) EntryBytes() Portion { return c.entryBytes.Portion }

// Bytes is the size of the streams' data, without what they inherit or have trimmed.
func (c *Census) Bytes() Portion { return c.bytes.Portion }

// tally adds up a Portion. Several keys can share a slot, so it picks Portion.Key by the majority
// vote of Boyer and Moore, which begins anew whenever another slot takes the lead.
type tally struct {
	Portion
	slots   []int64
	leading uint32
	votes   int64 // Key's lead in the majority vote
}

func (t *tally) add(in uint32, key string, amount int64) {
	t.Total += amount
	t.slots[in] += amount
	if t.slots[in] <= t.Slot {
		return
	}
	if in != t.leading {
		t.leading, t.votes = in, 0
	}
	t.Slot = t.slots[in]
	switch {
	case key == t.Key:
		t.votes += amount
	case amount > t.votes:
		t.Key, t.votes = key, amount-t.votes
	default:
		t.votes -= amount
	}
}
