package stream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"ursula/core/stream/slot"
)

// The index holds the entries of idle streams on disk (docs/internals/formats/index.md). It is a stack of immutable
// tables, so snapshots, and the parent and child of a split, share it without copying. It is local to a replica: no
// result depends on whether an entry is in the index or in the cache.

// ErrIndex says that a table of the index is damaged or cannot be read.
var ErrIndex = errors.New("the stream index cannot be read")

// Index configures where machines store the entries of idle streams.
type Index struct {
	Tables Tables
	// Batch is how many idle entries a machine holds in memory while it is being read or rebuilt. See ExcessLimit for large ones.
	Batch int
	// Progress, if not nil, is called after each batch with the number of streams read so far.
	Progress func(group uint32, streams int)
}

// Tables stores tables. Both methods give the caller a reference to the table, and may be called concurrently.
type Tables interface {
	// Write returns a durable table with the rows that fill adds. fill adds them in ascending order, and rows is an
	// upper bound on their number.
	Write(rows int, fill func(add func(key, value []byte) error) error) (Table, error)
	// Open opens a table that Write has created. If that fails, the table's Err returns the reason.
	Open(id uint64, size int64) Table
}

// Table is an immutable sorted map. It exists until its last reference is released, or until it is unreachable. Its methods may be
// called concurrently.
type Table interface {
	// Retain adds a reference. The caller must have one.
	Retain()
	// Release drops a reference. It does not wait for the disk.
	Release()
	ID() uint64
	Size() int64
	// Get returns a copy of a key's value.
	Get(key []byte) (value []byte, found bool, err error)
	// Scan returns the rows with keys in [from, to).
	Scan(from, to []byte) Cursor
	// Err returns the first error of any read, or nil. After an error all reads fail.
	Err() error
	// Fail records that a row is invalid, and returns Err.
	Fail(error) error
}

// Cursor reads rows in ascending order.
type Cursor interface {
	// Next returns the next row, which is valid until the next call. ok is false at the end, and after an error.
	Next() (key, value []byte, ok bool)
	// Close returns the error, if there was one.
	Close() error
}

// Kinds of keys, stored in the first byte. A keyEntry is followed by the stream's name. The other kinds are secondary
// keys, followed by a time and the name. Their value is one byte, or empty for a tombstone.
const (
	keyDeadline   = 'd' // when the stream expires, or its own grace period ends
	keyFragmented = 'f' // it has more than FewRanges ranges
	keyExpired    = 'l' // when it was found expired
	keyEntry      = 'n'
	keyRetained   = 'r' // it is a fork, has forks, or is hidden from clients
)

// secondaryPrefix is the length of a secondary key before the name.
const secondaryPrefix = 9

func entryKey(name Name) []byte {
	return append(append(make([]byte, 0, 1+len(name)), keyEntry), name...)
}

func secondaryKey(kind byte, time int64, name Name) []byte {
	key := append(make([]byte, 0, secondaryPrefix+len(name)), kind)
	return append(binary.BigEndian.AppendUint64(key, uint64(time)^1<<63), name...)
}

func timeOf(key []byte) int64 { return int64(binary.BigEndian.Uint64(key[1:]) ^ 1<<63) }

func nameOf(key []byte) Name {
	if key[0] == keyEntry {
		return Name(key[1:])
	}
	return Name(key[secondaryPrefix:])
}

// secondaryKeys returns the keys under which the index lists a stream.
func (s *state) secondaryKeys() (keys [][]byte) {
	if s.absent {
		return nil
	}
	switch at, expires := s.deadline(); {
	case !expires || s.deleted:
	case s.expiredAt != 0:
		keys = append(keys, secondaryKey(keyDeadline, s.expiredAt+s.grace(math.MaxInt64), s.name), secondaryKey(keyExpired, s.expiredAt, s.name))
	default:
		keys = append(keys, secondaryKey(keyDeadline, at, s.name))
	}
	if s.isFragmented() {
		keys = append(keys, secondaryKey(keyFragmented, 0, s.name))
	}
	if s.isRetained() {
		keys = append(keys, secondaryKey(keyRetained, 0, s.name))
	}
	return keys
}

func (s *state) isFragmented() bool { return len(s.cold) > FewRanges }

func (s *state) isRetained() bool { return s.fork != nil || len(s.refs()) > 0 || !s.isVisible() }

// appendRow encodes an entry's value: the log indexes of its last change and last flush, followed by the state unless
// the entry is a tombstone.
func (s *state) appendRow(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, s.changed), s.flushStamp)
	if s.absent {
		return dst
	}
	return s.append(dst)
}

// row decodes the output of appendRow.
func (d *Decoder) row(name Name, types *mediaTypes) *state {
	changed, placed := d.Uvarint(), d.Uvarint()
	if len(d.buf) == 0 {
		return &state{name: name, absent: true, changed: changed}
	}
	s := d.state(types)
	if s.changed, s.flushStamp = changed, placed; s.name != name {
		d.Fail()
	}
	return s
}

// stampOf returns the log index of the last change or flush in an entry's value, and whether the entry is a tombstone.
func stampOf(value []byte) (stamp uint64, absent bool) {
	d := Decoder{buf: value}
	stamp = max(d.Uvarint(), d.Uvarint())
	return stamp, len(d.buf) == 0
}

// checksum returns a hash of the replicated state of a stream that has no unflushed bytes.
func (s *state) checksum() uint64 {
	if s.absent {
		return 0
	}
	var buffer [256]byte
	return xxhash.Sum64(s.append(buffer[:0]))
}

// layers is an immutable version of a group's index. A nil *layers is an empty index.
type layers struct {
	group uint32
	share slot.Share // the group's slots; rows of other slots in shared layers are ignored
	stack []layer    // newest first; a row hides those with its key in older layers
}

// layer is a table as one group sees it.
type layer struct {
	Table
	group  uint32 // the group whose object numbers the entries use
	shared bool   // it was written before a split, and has rows of other groups
	rows   int    // approximate number of rows
	newest uint64 // highest log index of a change or flush in the table
}

func (l *layers) all() []layer {
	if l == nil {
		return nil
	}
	return l.stack
}

// err returns why a layer cannot be read, or nil.
func (l *layers) err() error {
	for _, in := range l.all() {
		if err := in.Err(); err != nil {
			return indexError(err)
		}
	}
	return nil
}

func indexError(cause error) error { return fmt.Errorf("%w: %w", ErrIndex, cause) }

// narrow returns the view of the index for a group that has only the slots in share after a split.
func (l *layers) narrow(group uint32, share slot.Share) *layers {
	if l == nil || share.Empty() {
		return nil
	}
	stack := slices.Clone(l.stack)
	for i := range stack {
		stack[i].shared, stack[i].rows = true, (stack[i].rows+1)/2
	}
	return &layers{group, share, stack}
}

// hides reports whether a stream in a layer belongs to another group.
func (l *layers) hides(in *layer, name Name) bool {
	return in.shared && !l.share.HasKey(name.Affinity())
}

// get reads a stream's entry. It returns a tombstone if there is none.
func (l *layers) get(name Name) (*state, error) {
	key := entryKey(name)
	for i := range l.all() {
		in := &l.stack[i]
		if l.hides(in, name) {
			break // older layers are shared too, so they also hide the name
		}
		value, found, err := in.Get(key)
		if err != nil {
			return nil, indexError(err)
		}
		if found {
			return l.decode(in, name, value, nil)
		}
	}
	return &state{name: nameOf(key), absent: true}, nil
}

// decode returns the state in an entry's value. Its generation is 0.
func (l *layers) decode(in *layer, name Name, value []byte, types *mediaTypes) (*state, error) {
	d := Decoder{buf: value}
	s := d.row(name, types)
	if d.err != nil || len(d.buf) > 0 || s.mustStayCached() {
		return nil, indexError(in.Fail(fmt.Errorf("entry of %q: %w", name, ErrCodec)))
	}
	if s.absent {
		s.name = nameOf(entryKey(name)) // copy the name, which may alias a log entry
	}
	if in.group != l.group {
		for i := range s.cold {
			s.cold[i].object = translate(in.group, l.group, s.cold[i].object)
		}
	}
	return s, nil
}

// head is a cursor over a layer, with its current row.
type head struct {
	Cursor
	in         *layer
	key, value []byte
	ok         bool
}

func (h *head) next() { h.key, h.value, h.ok = h.Next() }

// merge calls visit in key order with the newest row of each key in [from, to) among the layers of stack, including
// tombstones, until visit returns false.
func (l *layers) merge(stack []layer, from, to []byte, visit func(key, value []byte, in *layer) bool) (err error) {
	heads := make([]head, len(stack))
	for i := range stack {
		heads[i] = head{Cursor: stack[i].Scan(from, to), in: &stack[i]}
		heads[i].next()
	}
	defer func() {
		for i := range heads {
			if failed := heads[i].Close(); failed != nil {
				err = indexError(failed)
			}
		}
	}()
	for {
		var first *head
		for i := range heads {
			switch h := &heads[i]; {
			case !h.ok && h.in.Err() != nil: // continuing without this layer would expose outdated rows of older layers
				return indexError(h.in.Err())
			case h.ok && (first == nil || bytes.Compare(h.key, first.key) < 0):
				first = h
			}
		}
		if first == nil {
			return nil
		}
		if !(first.in.shared && l.hides(first.in, nameOf(first.key))) && !visit(first.key, first.value, first.in) {
			return nil
		}
		for i := range heads {
			if h := &heads[i]; h != first && h.ok && bytes.Equal(h.key, first.key) {
				h.next()
			}
		}
		first.next()
	}
}
