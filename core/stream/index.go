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

// The index holds the entries of idle streams on disk (docs/internals/formats/index.md). It is a
// stack of immutable tables. A Raft snapshot can therefore share the tables without copying them,
// and so can the parent and the child of a split.
//
// Each replica has its own index, and decides for itself when to move entries there from memory (to
// "spill"). That is safe because a command has the same result whether a stream's entry is in the
// index or in memory.

// ErrIndex says that a table of the index is damaged or cannot be read.
var ErrIndex = errors.New("the stream index cannot be read")

// Index configures where machines store the entries of idle streams.
type Index struct {
	Tables Tables
	// Batch limits memory use while a machine is being loaded from a snapshot or rebuilt. The
	// machine spills whenever it has collected about this many entries of idle streams. It spills
	// sooner if the entries are unusually large (see ExcessLimit).
	Batch int
	// Progress, if not nil, is called after each batch with the number of streams read so far.
	Progress func(group uint32, streams int)
	// Fits, if not nil, is called while a snapshot is read, with its unflushed bytes so far, and
	// the memory of its stream entries and subscriptions. Its error ends the reading.
	Fits func(unflushed, state int64) error
	// Unfetched, if not nil, is called when a machine has to look a stream up itself, and so
	// blocks, because no Fetch has loaded it. Tests use it.
	Unfetched func(Name)
}

// UnknownRows tells Tables.Write that the number of rows is not known in advance.
const UnknownRows = -1

// Tables stores index tables. Both methods give the caller a counted reference to the table, and
// may be called concurrently.
type Tables interface {
	// Write creates a durable table. It calls fill, which must add the key-value pairs in ascending
	// key order. The rows argument is an upper bound on their number, or UnknownRows.
	Write(rows int, fill func(add func(key, value []byte) error) error) (Table, error)
	// Open opens a table that Write has created. If that fails, the table's Err returns the reason.
	Open(id uint64, size int64) Table
}

// Table is an immutable sorted map. Its methods may be called concurrently.
//
// A table is reference-counted, and is deleted when its last reference is released. But some
// holders, such as the Child of a split, never call Release. So a table may also be deleted once
// Go's garbage collector has freed the Table value.
type Table interface {
	// Retain adds a reference. The caller must already hold one.
	Retain()
	// Release drops a reference. It does not wait for disk I/O, even if that was the last
	// reference.
	Release()
	ID() uint64
	Size() int64
	// ValueBytes returns the size of all values before compression. It does not wait for disk I/O.
	ValueBytes() int64
	// Get returns a copy of a key's value.
	Get(key []byte) (value []byte, found bool, err error)
	// Scan returns the rows with keys in [from, to).
	Scan(from, to []byte) Cursor
	// Err returns the first error of any read, or nil. After an error all reads fail.
	Err() error
	// Fail marks the table as damaged because the caller found an invalid row. It returns the
	// result of Err.
	Fail(error) error
}

// Cursor reads rows in ascending order.
type Cursor interface {
	// Next returns the next row, which is valid until the next call. ok is false at the end, and
	// after an error.
	Next() (key, value []byte, ok bool)
	// Close returns the error, if there was one.
	Close() error
}

// Kinds of index keys. The kind is a key's first byte.
//
// A key of kind keyEntry continues with the stream's name. Its value is the stream entry.
//
// All other keys are secondary keys, which list the streams that have a certain property. Such a
// key continues with a time, and then the stream's name. The time is 0 for keyFragmented and
// keyRetained. The value is the byte 1 if the stream has the property. An empty value is a
// tombstone, which cancels the same key in older tables.
const (
	// keyDeadline indexes the streams that expire, by expiry time; once expired, by latest removal
	// time (see state.grace).
	keyDeadline   = 'd'
	keyFragmented = 'f' // streams with more than FewRanges flushed ranges
	keyExpired    = 'l' // expired streams, by the time at which they were found expired
	keyEntry      = 'n'
	keyRetained   = 'r' // streams that are forks, have forks, or are hidden from clients
)

// secondaryPrefix is the number of bytes before the stream's name in a secondary key. One byte
// gives the key's kind, and eight give the time by which keys of that kind are sorted.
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

func (s *state) isRetained() bool { return s.fork != nil || s.refCount() > 0 || !s.isLive() }

// appendRow encodes the value that the index stores for a stream: the log indexes of its last
// change and last flush, followed by its state. A tombstone has no state.
func (s *state) appendRow(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, s.changed), s.flushStamp)
	if s.absent {
		return dst
	}
	return s.append(dst)
}

// row decodes the output of appendRow.
func (d *Decoder) row(name Name, types *mediaTypes) *state {
	changed, flushStamp := d.Uvarint(), d.Uvarint()
	if len(d.buf) == 0 {
		return &state{name: name, absent: true, changed: changed}
	}
	s := d.state(types)
	s.changed, s.flushStamp = changed, flushStamp
	if s.name != name {
		d.Fail()
	}
	return s
}

// stampOf reads the start of an index row's value, as appendRow encoded it. stamp is the log index
// of the stream's last change or last flush, whichever is later. absent is true if the row is a
// tombstone.
func stampOf(value []byte) (stamp uint64, absent bool) {
	d := Decoder{buf: value}
	stamp = max(d.Uvarint(), d.Uvarint())
	return stamp, len(d.buf) == 0
}

// checksum returns a hash of the stream's entry, or 0 for a tombstone. The stream must have no
// unflushed bytes.
//
// streamSet.sum adds up these hashes. After a damaged index is rebuilt, an unchanged sum shows that
// the new index has the same entries as the original.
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
	// share holds the group's slots; in tables from before a split, rows of other slots are
	// ignored.
	share slot.Share
	stack []layer // newest first; a row overrides rows with the same key in older layers
}

// layer is one table of a group's index, with the information that the group needs to read it.
type layer struct {
	Table
	// group is the group that wrote the table; its entries use that group's numbers for cold
	// objects.
	group  uint32
	shared bool   // the table was written before a split, so it also has rows of other groups
	rows   int    // approximate number of rows
	newest uint64 // highest log index of a change or flush in the table
}

func (l *layers) all() []layer {
	if l == nil {
		return nil
	}
	return l.stack
}

// err returns the error of the first unreadable layer, or nil.
func (l *layers) err() error {
	for _, in := range l.all() {
		if err := in.Err(); err != nil {
			return indexError(err)
		}
	}
	return nil
}

func indexError(cause error) error { return fmt.Errorf("%w: %w", ErrIndex, cause) }

// narrow returns the index that the given group has after a split, in which it is the parent or the
// child. l is the parent's index before the split, and share is the set of slots that the group
// owns afterwards. The result has the same tables as l, but ignores the rows of streams in other
// slots.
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

// hides reports whether a layer's row for a stream must be ignored, because a split has moved the
// stream to another group.
func (l *layers) hides(in *layer, name Name) bool {
	return in.shared && !l.share.HasKey(name.Affinity())
}

// get reads a stream's entry. It returns a tombstone if there is none.
func (l *layers) get(name Name) (*state, error) {
	key := entryKey(name)
	for i := range l.all() {
		in := &l.stack[i]
		if l.hides(in, name) {
			break // older layers also predate the split, so the name must be ignored in them too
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

// decode decodes a stream's state from the value of its row in the layer "in". It leaves the
// state's copy-on-write generation at 0, which marks the state as an unmodified copy of its row
// (see state).
func (l *layers) decode(in *layer, name Name, value []byte, types *mediaTypes) (*state, error) {
	return l.decodeWith(Decoder{buf: value}, in, name, types)
}

func (l *layers) decodeWith(d Decoder, in *layer, name Name, types *mediaTypes) (*state, error) {
	s := d.row(name, types)
	if d.err != nil || len(d.buf) > 0 || s.mustStayCached() {
		return nil, indexError(in.Fail(fmt.Errorf("entry of %q: %w", name, ErrCodec)))
	}
	if s.absent {
		// Copy the name: it may point into a log entry, which s would keep in memory.
		s.name = nameOf(entryKey(name))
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

// seekAll moves each head forward to its first row in [from, to).
func seekAll(heads []head, from, to []byte) error {
	for i := range heads {
		switch h := &heads[i]; {
		case !h.ok || bytes.Compare(h.key, from) >= 0:
		case to != nil && bytes.Compare(from, to) >= 0:
			h.ok = false
		default:
			failed := h.Close()
			h.Cursor = h.in.Scan(from, to)
			if failed != nil {
				return indexError(failed)
			}
			h.next()
		}
	}
	return nil
}

// merge iterates over the keys in [from, to) of the given layers, in order. It calls visit with the
// newest row of each key, even if that is a tombstone, until visit returns false.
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
	hiddenRefRows := 0
	for {
		var first *head
		for i := range heads {
			switch h := &heads[i]; {
			case !h.ok && h.in.Err() != nil:
				// Continuing without this layer would expose outdated rows of older layers.
				return indexError(h.in.Err())
			case h.ok && (first == nil || bytes.Compare(h.key, first.key) < 0):
				first = h
			}
		}
		if first == nil {
			return nil
		}
		hidden := first.in.shared && l.hides(first.in, nameOf(first.key))
		if !hidden && !visit(first.key, first.value, first.in) {
			return nil
		}
		// A source that a split has moved away may have millions of reference rows. The caller does
		// not see them, and so could not limit its work.
		if hidden && first.key[0] == keyEntry && nameOf(first.key).isRefRow() {
			hiddenRefRows++
		} else {
			hiddenRefRows = 0
		}
		if hiddenRefRows == scannedRefRows {
			hiddenRefRows = 0
			if err := seekAll(heads, entryKey(nameOf(first.key).pastRefRows()), to); err != nil {
				return err
			}
			continue
		}
		for i := range heads {
			if h := &heads[i]; h != first && h.ok && bytes.Equal(h.key, first.key) {
				h.next()
			}
		}
		first.next()
	}
}
