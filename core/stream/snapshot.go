package stream

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"ursula/core/base/feature"
	"ursula/core/base/formats"
	"ursula/core/stream/slot"
)

// Snapshot is a machine's replicated state at one point in time, for a Raft snapshot. It may be
// written while the machine applies further commands.
type Snapshot struct {
	counters       [5]uint64
	featureVersion uint64
	removed        int64
	floor          uint64
	slots          *slots // nil unless the group is the parent or the child of a split
	logIndex       uint64
	streams        *streamSet
	totals         totals
	outbox         sortedMap[uint64, *Fork]
	objects        sortedMap[uint64, object]
	garbage        []uint64
	shared         []sharedObjects
	metadata       sortedMap[string, metadataEntry]
	accounts       sortedMap[string, *account]
	child          *Child
}

// slots is the part of a snapshot that describes splits: the slots that the group owns, the number
// of its parent group, and the slots that it has moved to child groups.
type slots struct {
	share      slot.Share
	parent     uint32
	movedSlots []MovedSlots
}

// Freeze takes a snapshot in constant time, by sharing the machine's copy-on-write trees and stream
// states. It increments m.generation, which makes Apply copy each shared state before changing it.
// The caller must release the snapshot.
func (m *Machine) Freeze() *Snapshot {
	m.generation++
	s := &Snapshot{
		counters:       [5]uint64{m.lastStream, m.lastOutbox, m.lastObject, m.lastVersion, uint64(m.time)},
		featureVersion: m.featureVersion,
		removed:        m.removed,
		floor:          m.floor,
		logIndex:       m.logIndex,
		streams:        m.streams.frozen(),
		totals:         totals{m.local.expired, m.local.internal, maps.Clone(m.local.overheads)},
		outbox:         copyTree(&m.outbox),
		objects:        copyTree(&m.objects),
		garbage:        m.garbage,
		shared:         m.shared,
		metadata:       copyTree(&m.metadata),
		accounts:       copyTree(&m.accounts),
		child:          m.child,
	}
	if m.wasSplit() {
		s.slots = &slots{m.share, m.parent, m.movedSlots}
	}
	return s
}

const (
	snapshotMagic = "URSNAP"
	// These are the versions of the snapshot format. A snapshot is written in the lowest version
	// that can represent the group's state, so that older builds can read it during a rolling
	// upgrade.
	unsplitVersion  = 3
	splitVersion    = 4
	feature1Version = 5
	// migratedVersion may have offsets in the format of release 0.1, which release 0.2 would format
	// wrongly.
	migratedVersion = 6
	// feature2Version is for feature version 2. It keeps release 0.2 from loading the state and
	// applying older rules.
	feature2Version = 7
	localVersion    = 8 // a local snapshot, which is never sent to another node: see WriteLocal
	// feature3Version is for feature version 3. It keeps release 0.3 from loading the state and
	// applying older rules.
	feature3Version = 9
	feature4Version = 10 // format for feature version 4; may have folds
	// maxSnapshotItem bounds the encoding of one item. Stream data is divided into items of about
	// hotItemBytes, but an append is never divided.
	maxSnapshotItem = 256 << 20
)

// Kinds of items in a snapshot.
const (
	itemEnd = iota
	itemCounters
	itemStream
	itemRelease
	itemObject
	itemGarbage
	itemMetadata
	itemHot   // unflushed bytes of the preceding stream
	itemSlots // this kind and the following ones exist from format version 4 on
	itemShared
	// itemChild, during a split, ends the parent's items in place of itemEnd; the child's snapshot
	// follows.
	itemChild
	itemAccount
	itemIndex // this kind and the following ones exist only in local snapshots (version 8)
	itemUsage
	itemOverhead
	itemLive
	itemCached
)

// Err returns an error that wraps ErrIndex if the index is damaged. Streams may then seem to be
// missing.
func (s *Snapshot) Err() error { return s.streams.err() }

// WriteTo writes the snapshot in its portable form, which other nodes can read
// (docs/internals/formats/snapshot.md). It adds no checksum: the code that stores the snapshot must
// detect damage.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) { return s.write(w, false) }

func (s *Snapshot) write(w io.Writer, local bool) (int64, error) {
	e, version := &itemWriter{w: w, err: s.Err()}, s.version()
	if local {
		version = localVersion
	}
	e.raw(append([]byte(snapshotMagic), version))
	s.writeCounters(e)
	for _, l := range s.shared {
		e.item(itemShared, l.append)
	}
	e.item(itemGarbage, func(b []byte) []byte { return appendUints(b, s.garbage) })
	s.writeReleases(e)
	tree(&s.objects).Scan(func(id uint64, o object) bool {
		return e.item(itemObject, func(b []byte) []byte { return o.append(binary.AppendUvarint(b, id)) })
	})
	s.writeMetadata(e)
	if local {
		s.writeTotals(e)
		s.writeCached(e)
	} else {
		s.writeStreams(e)
	}
	if e.err == nil {
		e.err = s.Err()
	}
	if s.child != nil {
		return s.writeChild(e, local)
	}
	e.item(itemEnd, func(b []byte) []byte { return b })
	return e.written, e.err
}

func (s *Snapshot) version() byte {
	switch {
	case s.featureVersion >= feature.Applications:
		return feature4Version
	case s.featureVersion >= feature.Identity:
		return feature3Version
	case s.featureVersion >= feature.Index:
		return feature2Version
	case s.counters[0] >= MigratedFloor:
		return migratedVersion
	case s.featureVersion >= feature.Extensions:
		return feature1Version
	case s.slots != nil:
		return splitVersion
	}
	return unsplitVersion
}

// writeCounters writes three kinds of items: the group's counters (such as its newest incarnation),
// its slots, and the usage totals of each bucket (see account).
func (s *Snapshot) writeCounters(e *itemWriter) {
	counters := s.counters[:]
	if s.featureVersion >= feature.Extensions {
		counters = append(slices.Clip(counters), s.featureVersion)
	}
	if s.removed != 0 || s.floor != 0 {
		counters = append(counters, uint64(s.removed))
	}
	if s.floor != 0 {
		counters = append(counters, s.floor)
	}
	e.item(itemCounters, func(b []byte) []byte { return appendUints(b, counters) })
	if s.slots != nil {
		e.item(itemSlots, s.slots.append)
	}
	tree(&s.accounts).Scan(func(bucket string, a *account) bool {
		return !hasTotals(bucket, s.featureVersion) || e.item(itemAccount, func(b []byte) []byte { return a.append(b, bucket) })
	})
}

// writeChild ends a snapshot that was taken during a split with the child's initial state, as a
// complete snapshot of its own.
func (s *Snapshot) writeChild(e *itemWriter, local bool) (int64, error) {
	if !e.item(itemChild, s.child.append) {
		return e.written, e.err
	}
	n, err := s.child.state.write(e.w, local && s.child.state.isLocal())
	return e.written + n, err
}

func (s *Snapshot) writeReleases(e *itemWriter) {
	tree(&s.outbox).Scan(func(id uint64, f *Fork) bool {
		return e.item(itemRelease, func(b []byte) []byte { return appendFork(binary.AppendUvarint(b, id), f) })
	})
}

func (s *Snapshot) writeMetadata(e *itemWriter) {
	tree(&s.metadata).Scan(func(key string, r metadataEntry) bool {
		return e.item(itemMetadata, func(b []byte) []byte {
			return appendBytes(binary.AppendUvarint(appendBytes(b, key), r.version), r.value)
		})
	})
}

// ReadSnapshot reads a machine from a Raft snapshot. The machine has no index, and so keeps all its
// streams in memory.
//
// Afterwards, call Machine.Own to tell the machine which slots its group owns. A snapshot records
// the slots only if the group was the parent or the child of a split.
func ReadSnapshot(r io.Reader) (*Machine, error) { return (*Index)(nil).ReadSnapshot(r) }

// ReadSnapshot reads a machine from a Raft snapshot. The machine stores its idle streams in x,
// which may be nil.
//
// If the snapshot is portable and large, ReadSnapshot writes the idle streams to x as they arrive.
//
// If the snapshot is local (see WriteLocal), it refers to index tables, and x must be the Index
// that holds them. Damage to one of these tables is reported by the Err method of the new machine.
func (x *Index) ReadSnapshot(r io.Reader) (*Machine, error) {
	m, err := x.readSnapshot(r)
	if err != nil || m.child == nil {
		return m, err
	}
	if err := m.child.read(x, r); err != nil {
		m.Release()
		return nil, err
	}
	return m, nil
}

// readSnapshot reads one group's state from r. During a split, a snapshot continues with the
// initial state of the child group. readSnapshot leaves that part unread.
func (x *Index) readSnapshot(r io.Reader) (_ *Machine, err error) {
	version, err := readHeader(r)
	if err != nil {
		return nil, err
	}
	m := NewMachine(0) // the counters item sets the real group number
	m.UseIndex(x)
	defer func() {
		if err != nil {
			m.Release()
		}
	}()
	in := snapshotReader{m: m, local: version == localVersion, items: itemReader{r: r}}
	if err := in.advance(); err != nil {
		return nil, err
	}
	if in.local {
		err = in.readLocal()
	} else {
		err = in.readPortable()
	}
	if err != nil {
		return nil, err
	}
	m.countShared()
	m.local.queue(m)
	return m, nil
}

func readHeader(r io.Reader) (version byte, err error) {
	header := make([]byte, HeaderBytes)
	if _, err := io.ReadFull(r, header); err != nil {
		return 0, fmt.Errorf("snapshot header: %w", err)
	}
	if !bytes.HasPrefix(header, []byte(snapshotMagic)) {
		return 0, fmt.Errorf("snapshot header: %w", ErrCodec)
	}
	version = header[len(snapshotMagic)]
	if version < unsplitVersion {
		return 0, fmt.Errorf("snapshot has version %d, and this program reads versions %d to %d: %w", version, unsplitVersion, feature4Version, ErrCodec)
	}
	return version, formats.Check("the snapshot", version, feature4Version)
}

// restorer fills a machine from a snapshot's items.
type restorer struct {
	m     *Machine
	local bool   // whether it is a local snapshot
	last  *state // the last stream read, whose unflushed bytes may follow as itemHot
	// put, if not nil, takes the idle streams instead of the cache. It must not keep them.
	put     func(*state) error
	failed  error  // error from put
	spare   *state // see Decoder.spare
	resumed int64  // see Rebuild.Resume; 0: none
}

// read decodes one item of a checkpoint into the machine. Before it adds a stream, it may move the
// streams read so far to the index, so that a large checkpoint does not fill the memory.
func (in *restorer) read(kind byte, body []byte) error {
	if kind == itemStream {
		if err := in.m.spillBatch(); err != nil {
			return err
		}
	}
	d := Decoder{buf: body}
	in.item(kind, &d)
	return cmp.Or(d.end(), in.failed)
}

func (in *restorer) item(kind byte, d *Decoder) {
	if kind != itemHot {
		if in.last != nil && in.last.hot.End() != in.last.tail {
			d.Fail()
			return
		}
		in.last = nil
	}
	switch kind {
	case itemEnd:
	case itemHot:
		if in.last == nil {
			d.Fail()
			return
		}
		in.last.decodeHot(d)
	case itemStream:
		in.stream(d)
	default:
		if in.local && kind >= itemIndex {
			in.localItem(kind, d)
		} else {
			in.m.restore(kind, d)
		}
	}
}

func (in *restorer) stream(d *Decoder) {
	d.spare, in.spare = in.spare, nil
	s := d.state(&in.m.local.media)
	if in.local {
		d.Fail()
	}
	if d.err != nil {
		return
	}
	s.generation = in.m.generation
	if in.resumed != 0 {
		s.touched = max(s.touched, in.resumed)
	}
	if in.put != nil && !s.mustStayCached() {
		in.m.streams.count++
		in.failed, in.spare = in.put(s), s
	} else {
		in.m.streams.insert(s)
	}
	in.register(s)
}

// register does the bookkeeping for a stream that was just decoded. It sets in.last, so that the
// itemHot items that follow add their bytes to this stream. If the stream is a pending fork,
// register also adds it to Machine.pending.
func (in *restorer) register(s *state) {
	if s.absent {
		return
	}
	in.last = s
	if s.pending {
		tree(&in.m.pending).Set(s.name, struct{}{})
	}
}

// setCounters decodes the item that holds the group's counters (see writeCounters). The item has
// five counters. Up to three optional values follow, and each is 0 if it is absent: the feature
// version, m.removed and m.floor.
func (m *Machine) setCounters(d *Decoder) {
	c := d.uints()
	if len(c) >= 6 {
		d.failWith(checkFeatureVersion(c[5]))
	}
	if len(c) < 5 || len(c) > 8 || len(c) == 8 && c[5] < feature.Renewal {
		d.Fail()
		return
	}
	m.lastStream, m.lastOutbox, m.lastObject, m.lastVersion = c[0], c[1], c[2], c[3]
	m.time, m.parent, m.featureVersion = int64(c[4]), m.Group(), feature.Initial
	if len(c) >= 6 {
		m.featureVersion = c[5]
	}
	if len(c) >= 7 {
		m.removed = int64(c[6])
	}
	if len(c) == 8 {
		m.floor = c[7]
	}
}

func (m *Machine) restore(kind byte, d *Decoder) {
	switch kind {
	case itemCounters:
		m.setCounters(d)
	case itemSlots:
		s := d.slots()
		m.share, m.parent, m.movedSlots = s.share, s.parent, s.movedSlots
	case itemShared:
		m.shared = append(m.shared, sharedObjects{uint32(d.Uvarint()), d.uints()})
	case itemChild:
		m.child = d.child()
	case itemAccount:
		m.decodeAccount(d)
	case itemGarbage:
		m.garbage = d.uints()
	case itemRelease:
		m.addRelease(d.Uvarint(), d.fork().clone())
	case itemObject:
		tree(&m.objects).Set(d.Uvarint(), d.object())
	case itemMetadata:
		key, version := string(d.Bytes()), d.Uvarint()
		value := bytes.Clone(d.Bytes())
		tree(&m.metadata).Set(key, metadataEntry{version: version, value: value})
		m.local.metadata += MetadataMemory(key, value)
		m.local.metadataBytes += storedMetadata(key, value)
	default:
		d.Fail()
	}
}

// itemWriter writes a snapshot's items: kind, u32 length, body.
type itemWriter struct {
	w       io.Writer
	buf     []byte
	written int64
	err     error
}

func (e *itemWriter) raw(b []byte) {
	if e.err != nil {
		return
	}
	n, err := e.w.Write(b)
	e.written, e.err = e.written+int64(n), err
}

// item writes one item, and reports whether all writes so far have succeeded.
func (e *itemWriter) item(kind byte, body func([]byte) []byte) bool {
	e.buf = body(append(e.buf[:0], kind, 0, 0, 0, 0))
	if len(e.buf)-5 > maxSnapshotItem {
		e.err = errors.New("snapshot item is too large")
	}
	binary.LittleEndian.PutUint32(e.buf[1:], uint32(len(e.buf)-5))
	e.raw(e.buf)
	return e.err == nil
}

// items returns the snapshot items that the given function writes, as bytes.
func items(write func(*itemWriter)) []byte {
	var b bytes.Buffer
	write(&itemWriter{w: &b})
	return b.Bytes()
}
