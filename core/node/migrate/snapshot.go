package migrate

import (
	"encoding/binary"
	"fmt"
	"io"

	"ursula/core/stream"
)

const (
	snapshotMagic      = "URSNAP"
	oldSnapshotVersion = 1
	snapshotVersion    = 6
	maxItemBytes       = 256 << 20
)

// The kinds of items that need more than a copy. They have the same numbers in both versions.
const (
	itemEnd      = 0
	itemCounters = 1
	itemStream   = 2
	itemRelease  = 3
	itemMetadata = 6
)

// Flags of a stream, in both versions.
const (
	flagClosed = 1 << iota
	flagDeleted
	flagPending
	flagFork
)

// convertSnapshot writes a group's snapshot in version 6, item by item, and loads it into m.
func convertSnapshot(w io.Writer, r io.Reader, group uint32, m *oldState) error {
	header := make([]byte, len(snapshotMagic)+1)
	if _, err := io.ReadFull(r, header); err != nil {
		return err
	}
	old := header[len(snapshotMagic)] == oldSnapshotVersion
	if old {
		header[len(snapshotMagic)] = snapshotVersion
	}
	if _, err := w.Write(header); err != nil {
		return err
	}
	if !old { // a snapshot of a group without commands, which 0.2 could open
		_, err := io.Copy(w, r)
		return err
	}
	for kind := byte(itemCounters); kind != itemEnd; {
		var body []byte
		var err error
		if kind, body, err = readItem(r); err != nil {
			return err
		}
		d := &decoder{stream.NewDecoder(body)}
		body = m.convertItem(kind, d, group)
		if err := d.end(); err != nil {
			return fmt.Errorf("item of kind %d: %w", kind, err)
		}
		if _, err := w.Write(append(binary.LittleEndian.AppendUint32([]byte{kind}, uint32(len(body))), body...)); err != nil {
			return err
		}
	}
	return nil
}

func readItem(r io.Reader) (kind byte, body []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.LittleEndian.Uint32(head[1:])
	if size > maxItemBytes {
		return 0, nil, stream.ErrCodec
	}
	body = make([]byte, size)
	_, err = io.ReadFull(r, body)
	return head[0], body, err
}

func (m *oldState) convertItem(kind byte, d *decoder, group uint32) (body []byte) {
	switch kind {
	case itemCounters:
		return m.convertCounters(d, group)
	case itemStream:
		return m.convertStream(d)
	case itemRelease:
		return appendFork(appendUvarints(nil, d.Uvarint()), d.fork())
	case itemMetadata:
		key, version := d.string(), d.Uvarint()
		return appendBytes(appendUvarints(appendBytes(nil, key), version), convertMetadata(key, d.Bytes()))
	}
	body, *d = d.Rest(), decoder{}
	return body
}

func (m *oldState) convertCounters(d *decoder, group uint32) []byte {
	c := d.uints()
	if len(c) != 4 {
		d.Fail()
		return nil
	}
	m.lastStream, m.lastObject = c[0], c[2]
	incarnation := uint64(group)
	if m.lastStream > 0 { // as after stream.OpImport
		incarnation += stream.MigratedFloor
	}
	const count, time = 5, 0
	return appendUvarints(nil, count, incarnation, c[1], c[2], c[3], time)
}

func (m *oldState) convertStream(d *decoder) []byte {
	name, id, contentType, flags := d.string(), d.Uvarint(), d.string(), d.Uvarint()
	s := &oldStream{
		id: id, mediaType: stream.MediaType(contentType),
		closed: flags&flagClosed != 0, deleted: flags&flagDeleted != 0, pending: flags&flagPending != 0,
		flushed: d.Uvarint(), tail: d.Uvarint(),
	}
	created := d.Varint()
	s.touched, s.expiry, s.seq = d.Varint(), d.expiry(), d.string()
	m.streams[stream.Name(name)] = s

	body := appendBytes(appendUvarints(appendBytes(nil, name), id), contentType)
	body = appendUvarints(body, flags, s.tail)
	for _, time := range []int64{created, s.touched, s.expiry.TTL, s.expiry.ExpiresAt} {
		body = binary.AppendVarint(body, time)
	}
	past := stream.LegacyHistory()
	body = appendUvarints(appendBytes(body, s.seq), 1, past.To, past.Incarnation)
	if flags&flagFork != 0 {
		s.fork = d.fork()
		body = appendFork(body, s.fork)
	}
	body = append(body, d.Rest()...) // the lists have the same encoding in both versions
	s.readLists(d)
	return body
}

func (s *oldStream) readLists(d *decoder) {
	for range d.Count(1) {
		last, _, used := d.producer(), d.Uvarint(), d.Varint()
		s.producers = append(s.producers, oldProducer{last, used})
	}
	for range d.Count(1) {
		s.refs = append(s.refs, d.string())
	}
	for range d.Count(1) {
		s.flushed, _, _ = d.Uvarint(), d.Uvarint(), d.Uvarint()
	}
}

func appendFork(dst []byte, f *stream.Fork) []byte {
	var inherits uint64
	if f.Inherits {
		inherits = 1
	}
	dst = appendBytes(dst, f.Source)
	dst = appendUvarints(dst, f.SourceID, f.At, f.Depth, f.Requested.Position, f.Requested.Incarnation, f.Sub, inherits)
	return appendBytes(dst, f.Ref)
}

func appendUvarints(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

func appendBytes[T ~string | ~[]byte](dst []byte, v T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(v))), v...)
}
