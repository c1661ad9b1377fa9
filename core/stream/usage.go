package stream

import (
	"slices"
	"strings"
)

// Usage is the amount of data in a group.
type Usage struct {
	Streams   int   // including soft-deleted streams and pending forks (those still being created)
	Expired   int   // expired streams in their grace period; not included in Streams
	Memory    int64 // memory allocated for stream data
	Unflushed int64 // bytes that are not yet in a cold object
	Objects   int
	ColdBytes int64 // bytes of the objects that the state refers to
}

// Usage returns the amount of data in the group.
func (m *Machine) Usage() Usage {
	u := Usage{
		Streams:   m.Streams(),
		Expired:   m.Expired(),
		Memory:    m.local.memory,
		Unflushed: m.local.unflushed,
		Objects:   tree(&m.objects).Len(),
	}
	tree(&m.objects).Scan(func(_ uint64, o object) bool {
		u.ColdBytes += o.size
		return true
	})
	return u
}

// Streams returns the number of streams in the group. It includes soft-deleted streams and pending
// forks, but not expired or internal streams.
func (m *Machine) Streams() int { return m.streams.Len() - m.local.expired - m.local.internal }

// Expired is the number of expired streams that are kept for their grace period.
func (m *Machine) Expired() int { return m.local.expired }

// Time returns the timestamp (Command.Now) of the last command that succeeded, in Unix
// milliseconds.
func (m *Machine) Time() int64 { return m.time }

// Memory returns how much memory, in bytes, is allocated for the data of all streams.
func (m *Machine) Memory() int64 { return m.local.memory }

// Unflushed returns the total number of bytes in the group's streams that are not yet in a cold
// object.
func (m *Machine) Unflushed() int64 { return m.local.unflushed }

// LastObject returns the highest number of a cold object that this group has created and recorded
// in its state. An OpFlush is accepted only if its object has a higher number, or is unfinished.
func (m *Machine) LastObject() uint64 { return m.lastObject }

// Objects returns the numbers of the cold objects that the state references, in ascending order.
func (m *Machine) Objects() []uint64 { return tree(&m.objects).Keys() }

// Refers reports whether the state references a cold object.
func (m *Machine) Refers(id uint64) bool {
	_, ok := tree(&m.objects).Get(id)
	return ok
}

// KnowsObject reports whether an object is referenced or awaits deletion (see Garbage).
func (m *Machine) KnowsObject(id uint64) bool {
	return m.Refers(id) || slices.Contains(m.garbage, id)
}

// Garbage returns the cold objects that the state no longer references. After a split, the list can
// include objects that another group created. Do not delete those, but release them with OpReturn
// (see ForeignObjects).
func (m *Machine) Garbage() []uint64 { return slices.Clone(m.garbage) }

// FlushCandidate is a range of a stream's bytes that should be written to a cold object. Parts and
// Ends stay valid and unchanged while the machine applies further commands.
type FlushCandidate struct {
	Name  Name
	ID    uint64 // incarnation
	From  uint64
	To    uint64
	Parts [][]byte // the bytes of [From, To), in order
	Ends  []uint64 // where appends ended, in (From, To]
	JSON  bool     // Parts contain JSON messages, each of which is a record
}

// maxCandidates bounds the ranges of one flush, and so the size of its command.
const maxCandidates = 1 << 15

// FlushCandidates picks unflushed ranges with a total of about limit bytes, from the streams that
// have waited longest for a flush.
func (m *Machine) FlushCandidates(limit int64) []FlushCandidate {
	var picked []FlushCandidate
	for _, d := range m.local.dirty.entries {
		if limit <= 0 || len(picked) == maxCandidates {
			break
		}
		if !m.isDirty(d) {
			continue
		}
		s, _ := m.streams.Get(d.name)
		picked = append(picked, s.flushCandidate(s.flushed(), limit))
		limit -= picked[len(picked)-1].size()
	}
	return picked
}

// flushCandidate returns up to limit of the stream's in-memory bytes, starting at the given
// position.
func (s *state) flushCandidate(from uint64, limit int64) FlushCandidate {
	to := min(s.tail, from+uint64(limit))
	return FlushCandidate{
		Name: s.name, ID: s.id, From: from, To: to,
		Parts: s.hot.Slice(nil, from, to), Ends: s.hot.Ends(nil, from, to),
		JSON: s.media.json,
	}
}

func (c *FlushCandidate) size() int64 { return int64(c.To - c.From) }

// Overhead is a bucket's usage other than its visible streams and their bytes. It counts toward the
// bucket's limits.
type Overhead struct {
	// DeletedStreams counts the deleted or expired streams that are kept for their forks.
	DeletedStreams int64 `json:",omitempty"`
	Subscriptions  int64 `json:",omitempty"`
	// MetadataBytes is the size of stream attributes, and of the metadata entries of subscriptions.
	MetadataBytes int64 `json:",omitempty"`
}

func (o *Overhead) add(p Overhead, sign int64) {
	o.DeletedStreams += sign * p.DeletedStreams
	o.Subscriptions += sign * p.Subscriptions
	o.MetadataBytes += sign * p.MetadataBytes
}

// overheads holds the overhead of each bucket that has any. It is derived from the streams and the
// metadata entries.
type overheads map[string]Overhead

// count adds o to a bucket's overhead, or subtracts it if sign is -1.
func (all *overheads) count(bucket string, o Overhead, sign int64) {
	if o == (Overhead{}) {
		return
	}
	sum := (*all)[bucket]
	sum.add(o, sign)
	if sum == (Overhead{}) {
		delete(*all, bucket)
		return
	}
	if *all == nil {
		*all = make(overheads)
	}
	(*all)[strings.Clone(bucket)] = sum
}

// countStream adds a stream's Overhead to its bucket's total, or subtracts it if sign is -1. The
// overhead depends on the stream's attributes, and on whether the stream is soft-deleted. To change
// either, call countStream with -1 before the change, and with 1 after it.
func (all *overheads) countStream(s *state, sign int64) {
	all.count(s.name.Bucket(), s.overhead(), sign)
}

// overhead returns what a stream adds to its bucket's Overhead.
func (s *state) overhead() Overhead {
	o := Overhead{MetadataBytes: int64(len(s.attributes()))}
	if s.deleted && !s.name.isInternal() {
		o.DeletedStreams = 1
	}
	return o
}

// countEntry adds the size of a subscription's metadata entry to the Overhead of its bucket, or
// subtracts it if sign is -1. countEntry ignores all other metadata entries.
func (all *overheads) countEntry(key string, value []byte, sign int64) {
	o := Overhead{MetadataBytes: int64(len(key) + len(value))}
	kind, rest, _ := strings.Cut(key, "/")
	switch kind {
	case "sub":
		o.Subscriptions = 1
	case "link", "finished":
	default:
		return
	}
	id, _, _ := strings.Cut(rest, "/")
	bucket, _ := CutSubscriptionID(id)
	all.count(bucket, o, sign)
}

// ObjectSize returns the size of a cold object in bytes, or 0 if the state does not reference it.
func (m *Machine) ObjectSize(id uint64) int64 {
	o, _ := tree(&m.objects).Get(id)
	return o.size
}
