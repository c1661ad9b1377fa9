package stream

import (
	"encoding/binary"
	"io"
	"maps"
	"slices"

	"ursula/core/base/feature"
)

// A local snapshot stays on the disk of the replica that takes it. It contains the stream entries
// that changed since they were written to the on-disk index, and refers to the index tables for the
// others. It also stores totals over all streams, such as each bucket's usage, so that loading it
// needs no scan of the streams. The time to write or read it is therefore proportional to the
// number of active streams. Other nodes get the portable form, from WriteTo.

// WriteLocal writes a local snapshot. The index tables that Snapshot.Tables returns must be kept
// for as long as the output may be read.
//
// Below feature version 2 it writes the portable form instead, because the node may be rolled back
// to release 0.2, which cannot read a local snapshot.
func (s *Snapshot) WriteLocal(w io.Writer) error {
	_, err := s.write(w, s.isLocal())
	return err
}

func (s *Snapshot) isLocal() bool { return s.featureVersion >= feature.Index && s.streams.index != nil }

// Tables returns the index tables that the output of WriteLocal refers to.
func (s *Snapshot) Tables() (tables []Table) {
	if !s.isLocal() {
		return nil
	}
	for _, in := range s.streams.disk.all() {
		tables = append(tables, in.Table)
	}
	if s.child != nil {
		tables = append(tables, s.child.state.Tables()...)
	}
	return tables
}

// HeaderBytes is the length of a snapshot's header.
const HeaderBytes = len(snapshotMagic) + 1

// IsLocal reports whether a header is that of a local snapshot.
func IsLocal(header []byte) bool {
	return len(header) == HeaderBytes && header[len(snapshotMagic)] == localVersion
}

// totals holds the numbers of expired and internal streams, and each bucket's Overhead, copied from
// Machine.local. A local snapshot stores them, because recomputing them would need a scan of all
// streams.
type totals struct {
	expired, internal int
	overheads         overheads
}

// writeTotals writes the items that only a local Raft snapshot has: the list of index tables, and
// the totals over all streams. (The reader of a portable snapshot recomputes the totals from the
// streams.)
//
// Call it after writing the items for the buckets' accounts and for cold objects. Some totals are
// per bucket or per object, and the reader stores these in the accounts and objects that it has
// already decoded.
func (s *Snapshot) writeTotals(e *itemWriter) {
	t := s.streams
	e.item(itemIndex, func(b []byte) []byte {
		b = appendUints(b, []uint64{
			s.logIndex, t.changed, t.flushStamp, t.stampFloor, t.sum, uint64(t.count), uint64(s.totals.expired), uint64(s.totals.internal),
		})
		return t.disk.append(b)
	})
	tree(&s.accounts).Scan(func(bucket string, a *account) bool {
		return e.item(itemUsage, func(b []byte) []byte { return appendInts(appendBytes(b, bucket), a.streams, a.bytes) })
	})
	for _, bucket := range slices.Sorted(maps.Keys(s.totals.overheads)) {
		o := s.totals.overheads[bucket]
		e.item(itemOverhead, func(b []byte) []byte {
			return appendInts(appendBytes(b, bucket), o.DeletedStreams, o.Subscriptions, o.MetadataBytes)
		})
	}
	tree(&s.objects).Scan(func(id uint64, o object) bool {
		return e.item(itemLive, func(b []byte) []byte {
			return appendInts(binary.AppendUvarint(b, id), o.bytes, o.names, int64(o.since))
		})
	})
}

func appendInts(dst []byte, vs ...int64) []byte {
	for _, v := range vs {
		dst = binary.AppendVarint(dst, v)
	}
	return dst
}

func (l *layers) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(l.all())))
	if l == nil {
		return dst
	}
	for _, in := range l.stack {
		dst = binary.AppendUvarint(dst, in.ID())
		dst = appendBool(appendInts(dst, in.Size(), int64(in.rows), int64(in.newest), int64(in.group)), in.shared)
	}
	return dst
}

// writeCached writes the cached stream entries that are new or have changed since they were written
// to the index.
func (s *Snapshot) writeCached(e *itemWriter) {
	tree(&s.streams.cache).Scan(func(name Name, st *state) bool {
		if st.generation == 0 {
			return true
		}
		e.item(itemCached, func(b []byte) []byte { return st.appendRow(appendBytes(b, name)) })
		if !st.absent {
			st.eachHot(func(encode func([]byte) []byte) bool { return e.item(itemHot, encode) })
		}
		return e.err == nil
	})
}

// localItem reads an item that only local snapshots have.
func (in *restorer) localItem(kind byte, d *Decoder) {
	m := in.m
	switch kind {
	case itemIndex:
		m.decodeIndex(d)
	case itemUsage:
		a := m.mutableAccount(Name(d.Bytes()))
		a.streams, a.bytes = d.Varint(), d.Varint()
	case itemOverhead:
		m.local.overheads.count(d.string(), Overhead{d.Varint(), d.Varint(), d.Varint()}, 1)
	case itemLive:
		id := d.Uvarint()
		o, ok := tree(&m.objects).Get(id)
		o.bytes, o.names, o.since = d.Varint(), d.Varint(), uint64(d.Varint())
		if !ok {
			d.Fail()
		}
		tree(&m.objects).Set(id, o)
	case itemCached:
		s := d.row(Name(d.Bytes()), &m.local.media)
		if d.err != nil {
			return
		}
		s.generation = m.generation
		m.streams.set(s)
		in.register(s)
	default:
		d.Fail()
	}
}

func (m *Machine) decodeIndex(d *Decoder) {
	t, c := &m.streams, d.uints()
	if len(c) != 8 {
		d.Fail()
		return
	}
	m.logIndex, t.changed, t.flushStamp, t.stampFloor, t.sum = c[0], c[1], c[2], c[3], c[4]
	t.count, m.local.expired, m.local.internal = int(c[5]), int(c[6]), int(c[7])
	disk := &layers{group: m.Group(), share: m.share}
	for range d.Count(6) {
		id, size := d.Uvarint(), d.Varint()
		in := layer{rows: int(d.Varint()), newest: uint64(d.Varint()), group: uint32(d.Varint()), shared: d.bool()}
		if d.err != nil || t.index == nil {
			d.Fail()
			return
		}
		in.Table = t.index.Tables.Open(id, size)
		disk.stack, t.disk, t.refs = append(disk.stack, in), disk, append(t.refs, in.Table)
	}
}
