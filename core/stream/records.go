package stream

import (
	"bytes"
	"encoding/binary"
	"sort"

	"ursula/core/base/feature"
)

// Only JSON streams count their records, so in this file a record is always a JSON message. A JSON
// stream does not count records if it was created at feature version 0, or is a fork of such a
// stream.
//
// Records are numbered from 0 in stream order. The state stores the record count only at a few
// positions (see Mark). To find a record between two such positions, a reader scans the bytes or
// looks it up in the index of records that is stored in the cold object.

// Records is the range [From, To) of record numbers.
type Records struct {
	From, To uint64
	Counted  bool // whether the stream counts records; if not, From and To are 0
}

// UnknownRecords returns a Records value that means "unknown": its From is greater than its To. A
// duplicate append gets it if the record range of the original append is no longer stored.
func UnknownRecords() Records { return Records{From: 1, Counted: true} }

// Known reports whether r holds a real range. It is false if the stream does not count records, and
// for the value that UnknownRecords returns.
func (r Records) Known() bool { return r.Counted && r.From <= r.To }

// recordsSince returns the range of records from the given record number to the tail.
func (s *state) recordsSince(first uint64) Records {
	if !s.counted {
		return Records{}
	}
	return Records{From: first, To: s.records, Counted: true}
}

// CountRecords returns the number of records in the given bytes of a JSON stream.
func CountRecords(stored []byte) uint64 { return uint64(bytes.Count(stored, []byte{'\n'})) }

// startCountAndDigest sets up the digest of the new stream s, which c creates. For a JSON stream it
// also sets up the record count. A fork's count starts at the number of records that it inherits,
// which is c.Before. If c.Before is nil, the fork does not count records.
func (m *Machine) startCountAndDigest(s *state, c *Command) {
	if m.featureVersion < feature.Extensions {
		return
	}
	s.digest = newDigest(s.tail)
	s.counted = s.media.json && (c.Fork == nil || c.Before != nil)
	if s.counted && c.Before != nil {
		s.records = *c.Before
		s.editExtra().before = *c.Before
	}
}

// minDeferredBytes is the size from which an append's digest is deferred. For less, the additional
// allocations and the switch to another goroutine are not worth the time that Apply saves.
const minDeferredBytes = 4 << 10

// extendCountAndDigest updates the record count and the digest of s after an append. stored is the
// copy of the data in s.hot, which never changes, unlike the command's. For deferred, see
// Command.Deferred.
func (m *Machine) extendCountAndDigest(s *state, stored []byte, deferred *[]*Digest) {
	if m.featureVersion < feature.Extensions {
		return
	}
	if s.counted {
		s.records += CountRecords(stored)
	}
	if s.digest == nil { // the stream was created at feature version 0
		s.digest = newDigest(s.tail - uint64(len(stored)))
	}
	// A small append after a deferred one is deferred too, or it would hash the bytes of both.
	if deferred != nil && (len(stored) >= minDeferredBytes || s.digest.pending.Load() != nil) {
		s.digest = s.digest.extendLater(stored, s.media.json)
		*deferred = append(*deferred, s.digest)
		return
	}
	s.digest = s.digest.extend(m.hasher(), stored, s.media.json)
}

func (m *Machine) hasher() *hasher {
	if m.local.hasher == nil {
		m.local.hasher = newHasher()
	}
	return m.local.hasher
}

// inheritedRecords returns the number of records that a fork inherits.
func (s *state) inheritedRecords() uint64 {
	if s.extra == nil {
		return 0
	}
	return s.extra.before
}

// recordsTo returns the number of the stream's records that end at or before the given position.
// The position must not be before the end of the flushed bytes. The stream stores its record count
// at that end, and at its tail. recordsTo starts at the nearer of these two points, and counts the
// records between it and the position.
func (s *state) recordsTo(to uint64) uint64 {
	if !s.counted {
		return 0
	}
	last := s.flushedMark()
	if to-last.Position < s.tail-to {
		return last.Records + s.countHot(last.Position, to)
	}
	return s.records - s.countHot(to, s.tail)
}

func (s *state) countHot(from, to uint64) (n uint64) {
	for _, part := range s.hot.Slice(nil, from, to) {
		n += CountRecords(part)
	}
	return n
}

// Mark is a position in a stream, together with the number of records that end at or before that
// position.
type Mark struct{ Position, Records uint64 }

// flushedMark returns the position and the record count at the end of the flushed bytes.
func (s *state) flushedMark() Mark {
	if n := len(s.cold); n > 0 {
		return Mark{s.cold[n-1].to, s.cold[n-1].records}
	}
	return s.begin()
}

// begin returns the position of the first byte that the stream itself still stores, and the number
// of records before that position. The bytes before it are inherited, or were trimmed and freed.
func (s *state) begin() Mark {
	if extra := s.readExtra(); extra.start.Position > s.base() {
		return extra.start
	}
	return Mark{s.base(), s.inheritedRecords()}
}

// Seek is a query that converts a record number to the position at which the record begins. If
// ByPosition is set, it converts a position to the number of records before it.
type Seek struct {
	Number     uint64 // the record number, or the position if ByPosition is set
	ByPosition bool
}

// Key returns the field of m to compare with s.Number during a search. That is the position if
// ByPosition is set, and otherwise the record count.
func (s Seek) Key(m Mark) uint64 {
	if s.ByPosition {
		return m.Position
	}
	return m.Records
}

// Answer returns the field of m that the query asks for: the record count if ByPosition is set, and
// otherwise the position.
func (s Seek) Answer(m Mark) uint64 {
	if s.ByPosition {
		return m.Records
	}
	return m.Position
}

// Found is the result of Machine.Seek. From and To are two points of the stream whose record counts
// are known. There are three cases:
//   - Source is set: the answer is in a fork's inherited bytes, and the caller must search the
//     source instead.
//   - From equals To: that point is the answer.
//   - Otherwise the answer is after From, and at or before To. The caller must search that range.
type Found struct {
	From, To Mark
	Source   *Fork
}

// Seek helps to convert a record number to a position, or the reverse, in the stream with the given
// name and incarnation. The state has record counts only at a few positions. So Seek may not know
// the exact answer, and returns the nearest known points before and after it (see Found).
//
// Seek also finds streams that clients cannot see. It returns ErrBeyondTail if this replica does
// not have the record or position yet, and ErrUncounted if the stream does not count records.
func (m *Machine) Seek(name Name, id uint64, at Seek) (Found, error) {
	s, err := m.findForRead(name, id, 0)
	if err != nil {
		return Found{}, err
	}
	return s.seek(at)
}

func (s *state) seek(at Seek) (Found, error) {
	first, last := s.begin(), Mark{s.tail, s.records}
	switch {
	case !s.counted:
		return Found{}, ErrUncounted
	case at.Number > at.Key(last):
		return Found{}, ErrBeyondTail
	case at.Number == at.Key(last):
		return Found{From: last, To: last}, nil
	case at.Number == at.Key(first):
		return Found{From: first, To: first}, nil
	case at.Number < at.Key(s.readExtra().start):
		return Found{}, ErrTrimmed
	case at.Number < at.Key(first):
		return Found{Source: s.fork}, nil
	}
	i := sort.Search(len(s.cold), func(i int) bool { return at.Key(s.mark(i)) >= at.Number })
	f := Found{From: first, To: last}
	if i > 0 {
		f.From = s.mark(i - 1)
	}
	if i < len(s.cold) {
		f.To = s.mark(i)
	}
	return f, nil
}

// mark returns the position at which the flushed range s.cold[i] ends, and the number of records up
// to that position.
func (s *state) mark(i int) Mark { return Mark{s.cold[i].to, s.cold[i].records} }

// ascends reports whether the stream's record counts never decrease from one flushed range to the
// next, and on to the tail. The argument is the record count at the start of the first flushed
// range.
func (s *state) ascends(count uint64) bool {
	for _, r := range s.cold {
		if r.records < count {
			return false
		}
		count = r.records
	}
	return count <= s.records
}

// Encoding of a stream's record counts in Raft snapshots and stream entries.

func (s *state) appendRecords(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, s.records), s.inheritedRecords())
	for _, r := range s.cold {
		dst = binary.AppendUvarint(dst, r.records)
	}
	producers := s.readWriters().producers
	producers.each(func(p *producer) { dst = p.ranges.append(dst) })
	return dst
}

func (s *state) decodeRecords(d *Decoder) {
	s.records = d.Uvarint()
	if before := d.Uvarint(); before > 0 {
		s.editExtra().before = before
	}
	for i := range s.cold {
		s.cold[i].records = d.Uvarint()
	}
	producers := s.readWriters().producers
	producers.each(func(p *producer) { producers.setRanges(p, d.recordRanges()) })
	if !s.ascends(s.begin().Records) {
		d.Fail()
	}
}

// append encodes the number of record ranges, followed by the ranges.
func (a *recordRanges) append(dst []byte) []byte {
	n := 0
	for a != nil && n < maxRecordRanges && a[n].Counted {
		n++
	}
	dst = append(dst, byte(n))
	for i := range n {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, a[i].From), a[i].To)
	}
	return dst
}

func (d *Decoder) recordRanges() *recordRanges {
	n := d.byte()
	if n > maxRecordRanges {
		d.Fail()
	}
	if n == 0 || d.err != nil {
		return nil
	}
	a := new(recordRanges)
	for i := range n {
		a[i] = Records{From: d.Uvarint(), To: d.Uvarint(), Counted: true}
	}
	return a
}
