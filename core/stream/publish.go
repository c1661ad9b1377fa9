package stream

import (
	"encoding/binary"
	"slices"
	"strings"
)

// Published describes a stream snapshot: an application's state after it has processed all bytes
// before a position. It is immutable.
//
// The snapshot's content is stored in an internal stream, which is in the same group as its stream
// and is removed with it. So the content is flushed, moved and restored like any other stream data.
type Published struct {
	At          uint64 // the position up to which the snapshot covers the stream
	Records     uint64 // number of records before At, if the stream counts them
	ContentType string
	Digest      string // hash of the content type and the content
	Size        uint64
	ID          uint64 // incarnation of the internal stream
}

// same reports whether two stream snapshots have the same content, and are at the same position.
func (p *Published) same(other *Published) bool {
	return p != nil && p.At == other.At && p.Digest == other.Digest
}

func (p *Published) clone() *Published {
	if p == nil {
		return nil
	}
	c := *p
	c.ContentType, c.Digest = strings.Clone(p.ContentType), strings.Clone(p.Digest)
	return &c
}

// Inherited returns the stream snapshot that a new fork of this stream must copy, or nil. That is a
// snapshot whose content is not in the retained bytes: one of a trimmed stream, or one at
// position 0.
func (i *Info) Inherited() *Published {
	if i.Snapshot == nil || i.First == 0 && i.Snapshot.At > 0 {
		return nil
	}
	return i.Snapshot
}

// Inherit adds the stream snapshot of a fork's source to c, the command that creates the fork. p
// describes the snapshot, and is nil if the fork inherits none. The snapshot's content is put at
// the start of c.Data.
func (c *Command) Inherit(p *Published, content []byte) {
	if c.Snapshot != nil { // remove the content that an earlier call of Inherit put there
		c.Data = c.Data[c.Snapshot.Size:]
	}
	c.Snapshot, c.Data = nil, c.Data[:len(c.Data):len(c.Data)]
	if p != nil {
		c.Snapshot, c.Data = p, slices.Concat(content, c.Data)
	}
}

// publish applies OpPublish: it replaces a stream's snapshot. The new snapshot must be at a later
// position than the current one. As an exception, publishing the current snapshot again succeeds
// and changes nothing.
func (m *Machine) publish(c *Command) Result {
	s, err := m.writable(c.Name, c.Now)
	if err != nil {
		return Result{Err: err}
	}
	extra, next := s.readExtra(), s.tail
	switch old := extra.snapshot; {
	case s.id != c.ID:
		err = ErrForeignOffset
	case old.same(c.Snapshot):
	case c.Replaces != "" && (old == nil || old.Digest != c.Replaces):
		err = ErrSnapshotMatch
	case c.Snapshot.At < extra.first.Position:
		err, next = ErrTrimmed, extra.first.Position
	case c.Snapshot.At > s.tail:
		err = ErrSnapshotAhead
	case old != nil && old.At >= c.Snapshot.At:
		err = ErrSnapshotOld
	case m.lastStream > MaxIncarnation-MaxGroups:
		err = ErrIncarnations
	default:
		m.use(s, c.Now)
		m.setSnapshot(s, c)
	}
	return Result{Err: err, Next: s.at(next), Closed: s.closed}
}

// setSnapshot makes the stream snapshot in c the current snapshot of s. It stores the content in a
// new internal stream, and removes the content of the previous snapshot.
func (m *Machine) setSnapshot(s *state, c *Command) {
	m.dropSnapshot(s)
	m.lastStream += MaxGroups
	content := &state{
		generation: m.generation,
		name:       s.name.Snapshot(),
		id:         m.lastStream,
		media:      m.local.media.of(DefaultContentType),
		closed:     true,
		created:    c.Now,
		touched:    c.Now,
		expiry:     Forever(),
	}
	m.add(content)
	if c.Snapshot.Size > 0 {
		m.appendData(content, c.Data[:c.Snapshot.Size], nil)
	}
	extra := s.editExtra()
	extra.snapshot = c.Snapshot.clone()
	extra.snapshot.ID = content.id
}

// dropSnapshot removes the internal stream that holds the content of a stream's snapshot.
func (m *Machine) dropSnapshot(s *state) {
	if old := s.readExtra().snapshot; old != nil {
		if content, ok := m.incarnation(s.name.Snapshot(), old.ID); ok {
			m.remove(content)
		}
	}
}

// Encodings of stream snapshots and trim positions, in commands, states and Infos.

func appendPublished(dst []byte, p *Published) []byte {
	for _, v := range [...]uint64{p.At, p.Records, p.Size, p.ID} {
		dst = binary.AppendUvarint(dst, v)
	}
	return appendBytes(appendBytes(dst, p.ContentType), p.Digest)
}

func (d *Decoder) published() *Published {
	return &Published{At: d.Uvarint(), Records: d.Uvarint(), Size: d.Uvarint(), ID: d.Uvarint(), ContentType: d.string(), Digest: d.string()}
}

func appendMark(dst []byte, m Mark) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, m.Position), m.Records)
}

func (d *Decoder) mark() Mark { return Mark{d.Uvarint(), d.Uvarint()} }

func (s *state) appendRetained(dst []byte) []byte {
	extra := s.readExtra()
	if extra.first.Position > 0 {
		dst = appendMark(appendMark(dst, extra.first), extra.start)
	}
	if extra.snapshot != nil {
		dst = appendPublished(dst, extra.snapshot)
	}
	return dst
}

func (s *state) decodeRetained(d *Decoder, flags uint64) {
	if flags&flagTrimmed != 0 {
		s.editExtra().first, s.extra.start = d.mark(), d.mark()
	}
	if flags&flagPublished != 0 {
		s.editExtra().snapshot = d.published().clone()
	}
}

func (i *Info) appendRetained(dst []byte) []byte {
	if i.First > 0 {
		dst = appendMark(dst, Mark{i.First, i.FirstRecord})
	}
	if i.Snapshot != nil {
		dst = appendPublished(dst, i.Snapshot)
	}
	return dst
}

func (i *Info) decodeRetained(d *Decoder, flags byte) {
	if flags&infoFirst != 0 {
		first := d.mark()
		i.First, i.FirstRecord = first.Position, first.Records
	}
	if flags&infoSnapshot != 0 {
		i.Snapshot = d.published()
	}
}
