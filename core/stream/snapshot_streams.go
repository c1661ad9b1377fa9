package stream

import (
	"bytes"
	"cmp"

	"github.com/cespare/xxhash/v2"
)

// streamWriter writes the streams of a portable snapshot. A row of the index ends with the stream's
// encoded entry, so it copies that without decoding it.
type streamWriter struct {
	to    *itemWriter
	from  *streamSet
	types mediaTypes
	sum   uint64 // streamSet.sum of what was written
}

// writeStreams writes all streams in the order of their names. Afterwards Snapshot.Err reports
// whether the index is damaged.
//
// The tables' checksums detect damage on disk. A row that was wrong before it was written has a
// valid one, but changes the sum of the entries. Only then are the rows decoded, which marks the
// table of an invalid row as damaged.
func (s *Snapshot) writeStreams(e *itemWriter) {
	w := streamWriter{to: e, from: s.streams}
	if err := w.writeAll(); e.err == nil {
		e.err = err
	}
	if e.err == nil && w.sum != s.streams.sum {
		s.streams.Scan(func(Name, *state) bool { return true })
	}
}

// writeAll merges the cache with the index. It returns the error of the index.
func (w *streamWriter) writeAll() error {
	disk, cache := w.from.disk, tree(&w.from.cache).Iter()
	cached := cache.First()
	var invalid error
	err := disk.merge(disk.all(), []byte{keyEntry}, []byte{keyEntry + 1}, func(key, value []byte, in *layer) bool {
		hidden := false
		for ; cached && string(cache.Key()) <= string(key[1:]); cached = cache.Next() {
			hidden = string(cache.Key()) == string(key[1:])
			w.writeState(cache.Value())
		}
		if !hidden {
			invalid = w.writeRow(key, value, in)
		}
		return w.to.err == nil && invalid == nil
	})
	if err = cmp.Or(err, invalid); err != nil {
		return err
	}
	for ; cached && w.to.err == nil; cached = cache.Next() {
		w.writeState(cache.Value())
	}
	return nil
}

func (w *streamWriter) writeRow(key, value []byte, in *layer) error {
	disk := w.from.disk
	if entry, ok := entryInRow(key, value); ok && in.group == disk.group {
		w.sum += xxhash.Sum64(entry)
		w.to.item(itemStream, func(b []byte) []byte { return append(b, entry...) })
		return nil
	}
	// It is a tombstone, or invalid, or has another group's numbers for cold objects.
	s, err := disk.decode(in, nameOf(key), value, &w.types)
	if err == nil {
		w.writeState(s)
	}
	return err
}

// entryInRow returns the encoded entry at the end of a row. ok is false unless there is one, with
// the name in the key.
func entryInRow(key, value []byte) (entry []byte, ok bool) {
	d := Decoder{buf: value}
	_, _ = d.Uvarint(), d.Uvarint() // the stamps
	entry = d.buf
	name := d.Bytes()
	return entry, d.err == nil && bytes.Equal(name, key[1:])
}

func (w *streamWriter) writeState(s *state) {
	if s.absent {
		return
	}
	w.to.item(itemStream, func(b []byte) []byte {
		start := len(b)
		b = s.append(b)
		if s.generation == 0 {
			w.sum += xxhash.Sum64(b[start:])
		}
		return b
	})
	s.eachHot(func(encode func([]byte) []byte) bool { return w.to.item(itemHot, encode) })
}
