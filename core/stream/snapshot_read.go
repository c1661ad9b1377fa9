package stream

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// snapshotReader reads the items of one group's snapshot into a machine.
//
// It decodes each stream of a portable snapshot once, counts it, and writes it to the index once.
// That relies on the order of the format: the streams come last, by name. It refuses another order.
type snapshotReader struct {
	restorer
	items itemReader
	// kind and body are the next item, which is not decoded yet, unless ended is set.
	kind      byte
	body      []byte
	ended     bool  // the group's last item is decoded
	unflushed int64 // bytes of all itemHot so far

	totals   *recounter // nil until the streams of a portable snapshot begin
	previous Name       // name of the last stream
}

func (in *snapshotReader) readLocal() error {
	if err := in.decodeWhile(func() bool { return true }); err != nil {
		return err
	}
	in.m.now = in.m.time
	return nil
}

func (in *snapshotReader) readPortable() error {
	if err := in.decodeWhile(func() bool { return in.kind != itemStream }); err != nil {
		return err
	}
	in.totals = in.m.beginRecount()
	// A small group needs no table.
	if err := in.decodeWhile(func() bool { return in.kind != itemStream || !in.m.hasFullBatch() }); err != nil {
		return err
	}
	if !in.ended {
		if err := in.m.replaceIndex(UnknownRows, in.fillIndex); err != nil {
			return err
		}
	}
	in.totals.end()
	return in.m.Err()
}

// fillIndex puts the idle streams that were read so far, and then all that follow.
func (in *snapshotReader) fillIndex(put func(*state) error) (err error) {
	in.m.streams.keepCached(func(s *state) bool {
		if err == nil && !s.mustStayCached() {
			err = put(s)
		}
		return s.mustStayCached()
	})
	if err != nil {
		return err
	}
	in.put = put
	return in.decodeWhile(func() bool { return true })
}

// decodeWhile decodes items up to the group's last one, or until wanted is false for the next.
func (in *snapshotReader) decodeWhile(wanted func() bool) error {
	for !in.ended && wanted() {
		if err := in.decode(); err != nil {
			return fmt.Errorf("snapshot item of kind %d: %w", in.kind, err)
		}
		if in.kind == itemEnd || in.kind == itemChild {
			in.ended = true
		} else if err := in.advance(); err != nil {
			return err
		}
	}
	return nil
}

// advance reads the next item, and asks whether there is memory for it.
func (in *snapshotReader) advance() (err error) {
	if in.kind, in.body, err = in.items.next(); err != nil {
		return fmt.Errorf("snapshot item: %w", err)
	}
	if in.kind == itemHot {
		in.unflushed += int64(len(in.body))
	}
	if x := in.m.streams.index; x != nil && x.Fits != nil {
		return x.Fits(in.unflushed+int64(len(in.body)), in.m.stateMemory())
	}
	return nil
}

func (in *snapshotReader) decode() error {
	if in.totals != nil && !mayFollowStream(in.kind) {
		return fmt.Errorf("%w: it follows a stream", ErrCodec)
	}
	d := Decoder{buf: in.body}
	in.item(in.kind, &d)
	if err := cmp.Or(d.end(), in.failed); err != nil || in.kind != itemStream {
		return err
	}
	return in.count(in.last)
}

func mayFollowStream(kind byte) bool {
	return kind == itemStream || kind == itemHot || kind == itemEnd || kind == itemChild
}

// count checks the place of the stream that was just decoded, and adds it to the totals.
func (in *snapshotReader) count(s *state) error {
	if in.totals.streams > 0 && s.name <= in.previous {
		return fmt.Errorf("%w: the entry of %q follows that of %q", ErrCodec, s.name, in.previous)
	}
	in.previous = s.name
	in.totals.add(s)
	return nil
}

// itemReader reads what itemWriter writes.
type itemReader struct {
	r    io.Reader
	head [5]byte
	// entry is the body of the last itemStream. A decoded stream does not refer to it.
	entry []byte
}

// next reads an item. The body of an itemStream is valid only until the next call.
func (in *itemReader) next() (kind byte, body []byte, err error) {
	if _, err := io.ReadFull(in.r, in.head[:]); err != nil {
		return 0, nil, err
	}
	kind, n := in.head[0], int(binary.LittleEndian.Uint32(in.head[1:]))
	switch {
	case n < 0 || n > maxSnapshotItem:
		return 0, nil, ErrCodec
	case n > hotItemBytes:
		// Grow the buffer while reading, so that a damaged length does not cause a huge allocation.
		body, err = io.ReadAll(io.LimitReader(in.r, int64(n)))
		if err == nil && len(body) < n {
			err = io.ErrUnexpectedEOF
		}
		return kind, body, err
	case kind == itemStream:
		in.entry = slices.Grow(in.entry[:0], n)
		body = in.entry[:n]
	default:
		body = make([]byte, n)
	}
	_, err = io.ReadFull(in.r, body)
	return kind, body, err
}

func readItem(r io.Reader) (kind byte, body []byte, err error) { return (&itemReader{r: r}).next() }
