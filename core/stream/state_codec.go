package stream

import (
	"encoding/binary"
	"math"
	"slices"
)

// Flags of an encoded state.
const (
	flagClosed = 1 << iota
	flagDeleted
	flagPending
	flagFork
	flagExpired
	flagCounted
	flagDigest
	flagTrimmed
	flagPublished
)

const (
	flagAttributes = 512
	flagDates      = 1024
	flagIdentity   = 2048
	flagFold       = 4096
	flagRefRows    = 8192

	knownFlags = 2*flagRefRows - 1
)

func (s *state) flags() (f uint64) {
	f = flagIf(s.closed, flagClosed) | flagIf(s.deleted, flagDeleted)
	f |= flagIf(s.expiredAt != 0, flagExpired) | flagIf(s.attributes() != "", flagAttributes)
	f |= flagIf(s.counted, flagCounted) | flagIf(s.digest != nil, flagDigest)
	extra := s.readExtra()
	f |= flagIf(extra.first.Position > 0, flagTrimmed) | flagIf(extra.snapshot != nil, flagPublished)
	f |= flagIf(len(extra.dates) > 0, flagDates) | flagIf(extra.identity != "", flagIdentity)
	f |= flagIf(extra.fold != nil, flagFold) | flagIf(extra.refRows > 0, flagRefRows)
	return f | flagIf(s.pending, flagPending) | flagIf(s.fork != nil, flagFork)
}

func flagIf(set bool, flag uint64) uint64 {
	if set {
		return flag
	}
	return 0
}

// append appends the encoding of the stream's entry to dst. The entry does not include the stream's
// unflushed bytes. A Raft snapshot stores those in separate items after the entry (see eachHot).
func (s *state) append(dst []byte) []byte {
	dst = appendBytes(dst, s.name)
	dst = binary.AppendUvarint(dst, s.id)
	dst = appendBytes(dst, s.media.contentType)
	dst = binary.AppendUvarint(dst, s.flags())
	dst = binary.AppendUvarint(dst, s.tail)
	dst = binary.AppendVarint(dst, s.created)
	dst = binary.AppendVarint(dst, s.touched)
	if s.expiredAt != 0 {
		dst = binary.AppendVarint(dst, s.expiredAt)
	}
	dst = appendExpiry(dst, s.expiry)
	dst = appendBytes(dst, s.readWriters().seq)
	dst = appendOffsetHistory(dst, s.history)
	if s.fork != nil {
		dst = appendFork(dst, s.fork)
	}
	dst = s.appendLists(dst)
	if s.counted {
		dst = s.appendRecords(dst)
	}
	if s.digest != nil {
		dst = s.digest.append(dst)
	}
	dst = s.appendRetained(dst)
	if s.attributes() != "" {
		dst = appendBytes(dst, s.attributes())
	}
	dst = s.appendDates(dst)
	if f := s.readExtra().fold; f != nil {
		dst = appendFold(dst, f)
	}
	return dst
}

func (s *state) appendLists(dst []byte) []byte {
	producers := s.readWriters().producers
	dst = binary.AppendUvarint(dst, uint64(producers.len()))
	producers.each(func(p *producer) {
		dst = appendProducer(dst, p.tuple())
		dst = binary.AppendVarint(binary.AppendUvarint(dst, p.next), p.used)
	})
	dst = s.appendRefs(dst)
	dst = binary.AppendUvarint(dst, uint64(len(s.cold)))
	dst = slices.Grow(dst, 16*len(s.cold)) // growing in steps would allocate five times that
	for _, r := range s.cold {
		dst = binary.AppendUvarint(dst, r.to)
		dst = binary.AppendUvarint(dst, r.object)
		dst = binary.AppendUvarint(dst, r.offset)
	}
	return dst
}

// appendRefs encodes the list of the stream's inline references. Two optional elements precede
// them: the stream's identity, and the number of its reference rows.
//
// The stored format has them in this list, because readers of the releases before their
// introduction refused an entry with a new field.
func (s *state) appendRefs(dst []byte) []byte {
	identity, rows := s.storedIdentity(), s.readExtra().refRows
	dst = binary.AppendUvarint(dst, uint64(len(s.refs()))+flagIf(identity != "", 1)+flagIf(rows > 0, 1))
	if identity != "" {
		dst = appendBytes(dst, identity)
	}
	if rows > 0 {
		var number [binary.MaxVarintLen64]byte
		dst = appendBytes(dst, binary.AppendUvarint(number[:0], uint64(rows)))
	}
	for _, ref := range s.refs() {
		dst = appendBytes(dst, ref)
	}
	return dst
}

func (s *state) decodeRefs(d *Decoder, flags uint64) {
	n := d.Count(1)
	if flags&flagIdentity != 0 {
		if n == 0 {
			d.Fail()
			return
		}
		s.editExtra().identity = string(d.Bytes())
		n--
	}
	if flags&flagRefRows != 0 {
		number := Decoder{buf: d.Bytes()}
		rows := number.Uvarint()
		if n == 0 || number.end() != nil || rows == 0 || rows > math.MaxInt/2 {
			d.Fail()
			return
		}
		s.editExtra().refRows = int(rows)
		n--
	}
	for range n {
		s.editExtra().refs = append(s.refs(), string(d.Bytes()))
	}
}

// hotItemBytes is about how many bytes of stream data one item of a Raft snapshot carries.
const hotItemBytes = 1 << 20

// eachHot divides the stream's unflushed bytes into items for a Raft snapshot. Each item has about
// hotItemBytes bytes, and ends where an append ended.
//
// eachHot calls fn once for each item, until fn returns false. fn can call encode to append the
// item's encoding to a buffer.
func (s *state) eachHot(fn func(encode func([]byte) []byte) bool) {
	ends := s.hot.Ends(nil, s.flushed(), s.tail)
	for from := s.flushed(); len(ends) > 0; {
		n := 1
		for n < len(ends) && ends[n]-from <= hotItemBytes {
			n++
		}
		if !fn(func(b []byte) []byte { return s.appendHot(b, from, ends[:n]) }) {
			return
		}
		from, ends = ends[n-1], ends[n:]
	}
}

func (s *state) appendHot(dst []byte, from uint64, ends []uint64) []byte {
	for _, end := range ends {
		dst = binary.AppendUvarint(dst, end-from)
		for _, part := range s.hot.Slice(nil, from, end) {
			dst = append(dst, part...)
		}
		from = end
	}
	return dst
}

// state decodes the output of state.append. types interns the stream's content type, and may be
// nil.
func (d *Decoder) state(types *mediaTypes) *state {
	s := d.spare
	if s == nil {
		s = new(state)
	}
	spareWriters, spareDigest := s.writers, s.digest
	d.spare, *s = nil, state{name: Name(string(d.Bytes())), id: d.Uvarint(), cold: s.cold[:0]}
	s.media = types.of(d.string())
	flags := d.Uvarint()
	s.closed = flags&flagClosed != 0
	s.deleted = flags&flagDeleted != 0
	s.pending = flags&flagPending != 0
	s.tail = d.Uvarint()
	s.created, s.touched = d.Varint(), d.Varint()
	if flags&flagExpired != 0 {
		s.expiredAt = d.Varint()
	}
	s.expiry = d.expiry()
	seq := string(d.Bytes())
	s.history = d.offsetHistory()
	if flags&flagFork != 0 {
		s.fork = d.fork().clone()
	}
	s.writers = d.writers(seq, spareWriters)
	s.decodeRefs(d, flags)
	s.decodeCold(d)
	s.counted = flags&flagCounted != 0
	if s.counted {
		s.decodeRecords(d)
	}
	if flags&flagDigest != 0 {
		s.digest = d.digestIn(spareDigest)
	}
	s.decodeRetained(d, flags)
	if flags&flagAttributes != 0 {
		s.setAttributes(d.Bytes())
	}
	if flags&flagDates != 0 {
		s.decodeDates(d)
	}
	if flags&flagFold != 0 {
		s.editExtra().fold = d.fold()
	}
	if !s.valid() {
		d.Fail()
	}
	s.hot.Reset(s.flushed())
	return s
}

// writers reuses the memory of spare, which may be nil.
func (d *Decoder) writers(seq string, spare *writers) *writers {
	var t producers
	if spare != nil {
		t.ordinary.few = spare.producers.ordinary.few[:0]
	}
	for range d.Count(5) {
		p := d.producer()
		if t.find(p.ID) != nil {
			d.Fail()
		}
		t.accept(nil, p, d.Uvarint(), d.Varint(), nil)
	}
	if seq == "" && t.len() == 0 {
		return nil
	}
	if spare == nil {
		spare = new(writers)
	}
	*spare = writers{seq, t}
	return spare
}

// valid reports whether the stream's positions are in the order that the state machine assumes. It
// checks the first stored byte, the first readable byte, the ends of the flushed ranges, and the
// tail.
//
// Its purpose is to detect bugs. Damage on disk is detected by the checksum of the file that holds
// the Raft snapshot.
func (s *state) valid() bool {
	at := s.begin().Position
	for _, r := range s.cold {
		if r.to <= at {
			return false
		}
		at = r.to
	}
	extra := s.readExtra()
	return at <= s.tail && s.tail <= MaxOffset && (s.fork != nil || !s.pending) &&
		extra.start.Position <= extra.first.Position && extra.first.Position <= s.tail &&
		(!extra.fold.HasContent() || extra.first.Position <= extra.fold.At && extra.fold.At <= s.tail)
}

func (s *state) decodeCold(d *Decoder) {
	n := d.Count(3)
	s.cold = slices.Grow(s.cold, n)
	for range n {
		s.cold = append(s.cold, coldRange{to: d.Uvarint(), object: d.Uvarint(), offset: d.Uvarint()})
	}
}

func (s *state) decodeHot(d *Decoder) {
	for len(d.buf) > 0 {
		record := d.Bytes()
		if len(record) == 0 {
			d.Fail()
			return
		}
		s.hot.Append(record)
	}
	if s.hot.End() > s.tail {
		d.Fail()
	}
}

func (o object) append(dst []byte) []byte {
	return binary.AppendVarint(binary.AppendUvarint(dst, uint64(o.ranges)), o.size)
}

func (d *Decoder) object() object {
	return object{ranges: int32(d.Uvarint()), size: d.Varint()}
}

// Encoders and decoders for the parts of a command.

func appendProducer(dst []byte, p Producer) []byte {
	dst = appendBytes(dst, p.ID)
	dst = binary.AppendUvarint(dst, p.Epoch)
	return binary.AppendUvarint(dst, p.Seq)
}

func (d *Decoder) producer() Producer {
	return Producer{ID: d.string(), Epoch: d.Uvarint(), Seq: d.Uvarint()}
}

func appendExpiry(dst []byte, l Expiry) []byte {
	dst = binary.AppendVarint(dst, l.TTL)
	return binary.AppendVarint(dst, l.ExpiresAt)
}

func (d *Decoder) expiry() Expiry {
	return Expiry{TTL: d.Varint(), ExpiresAt: d.Varint()}
}

func appendOffset(dst []byte, o Offset) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, o.Position), o.Incarnation)
}

func (d *Decoder) offset() Offset {
	return Offset{Position: d.Uvarint(), Incarnation: d.Uvarint()}
}

// appendOffsetHistory encodes the length of the list, and then its elements from newest to oldest.
func appendOffsetHistory(dst []byte, p *OffsetHistory) []byte {
	n := uint64(0)
	for q := p; q != nil; q = q.Before {
		n++
	}
	dst = binary.AppendUvarint(dst, n)
	for ; p != nil; p = p.Before {
		dst = appendOffset(dst, Offset{Position: p.To, Incarnation: p.Incarnation})
	}
	return dst
}

func (d *Decoder) offsetHistory() (newest *OffsetHistory) {
	next, limit := &newest, uint64(MaxOffset)+1
	for range d.Count(2) {
		o := d.offset()
		if o.Position >= limit {
			d.Fail()
			return nil
		}
		*next = &OffsetHistory{To: o.Position, Incarnation: o.Incarnation}
		next, limit = &(*next).Before, o.Position
	}
	return newest
}

func appendFork(dst []byte, f *Fork) []byte {
	dst = appendBytes(dst, f.Source)
	dst = binary.AppendUvarint(dst, f.SourceID)
	dst = binary.AppendUvarint(dst, f.At)
	dst = binary.AppendUvarint(dst, f.Depth)
	dst = appendOffset(dst, f.Requested)
	dst = binary.AppendUvarint(dst, f.Sub)
	dst = appendBool(dst, f.Inherits)
	return appendBytes(dst, f.Ref)
}

func (d *Decoder) fork() *Fork {
	return &Fork{
		Source:    Name(d.string()),
		SourceID:  d.Uvarint(),
		At:        d.Uvarint(),
		Depth:     d.Uvarint(),
		Requested: d.offset(),
		Sub:       d.Uvarint(),
		Inherits:  d.bool(),
		Ref:       d.string(),
	}
}

func appendFlush(dst []byte, f *Flush) []byte {
	dst = binary.AppendUvarint(dst, f.Object)
	dst = binary.AppendVarint(dst, f.Size)
	dst = binary.AppendUvarint(dst, uint64(len(f.Ranges)))
	for i := range f.Ranges {
		r := &f.Ranges[i]
		dst = appendBytes(dst, r.Name)
		for _, v := range [...]uint64{r.ID, r.From, r.To, r.Offset} {
			dst = binary.AppendUvarint(dst, v)
		}
	}
	return dst
}

func (d *Decoder) flush() *Flush {
	f := &Flush{Object: d.Uvarint(), Size: d.Varint()}
	f.Ranges = make([]FlushedRange, d.Count(5))
	for i := range f.Ranges {
		f.Ranges[i] = FlushedRange{
			Name: Name(d.string()), ID: d.Uvarint(), From: d.Uvarint(), To: d.Uvarint(), Offset: d.Uvarint(),
		}
	}
	return f
}

func appendDivisions(dst []byte, all []Division) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(all)))
	for _, v := range all {
		dst = binary.AppendUvarint(appendBytes(dst, v.Name), v.ID)
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, v.At.Position), v.At.Records)
	}
	return dst
}

// divisions decodes the divisions of a flush that has been decoded before.
func (d *Decoder) divisions(f *Flush) {
	if f == nil {
		d.Fail()
		return
	}
	for range d.Count(4) {
		f.Divisions = append(f.Divisions, Division{Name(d.string()), d.Uvarint(), Mark{d.Uvarint(), d.Uvarint()}})
	}
}

func (d *Decoder) moreRanges(f *Flush) {
	if f == nil {
		d.Fail()
		return
	}
	f.More = true
}

func appendUints(dst []byte, vs []uint64) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(vs)))
	for _, v := range vs {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

func (d *Decoder) uints() []uint64 {
	vs := make([]uint64, d.Count(1))
	for i := range vs {
		vs[i] = d.Uvarint()
	}
	return vs
}

func appendMetadata(dst []byte, b *MetadataBatch) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b.Checks)))
	for _, check := range b.Checks {
		dst = binary.AppendUvarint(appendBytes(dst, check.Key), check.Version)
	}
	dst = binary.AppendUvarint(dst, uint64(len(b.Sets)))
	for _, set := range b.Sets {
		dst = appendBool(appendBytes(dst, set.Key), set.Value != nil)
		dst = appendBytes(dst, set.Value)
	}
	return dst
}

func (d *Decoder) metadata() *MetadataBatch {
	b := &MetadataBatch{Checks: make([]MetadataCheck, d.Count(2))}
	for i := range b.Checks {
		b.Checks[i] = MetadataCheck{Key: d.string(), Version: d.Uvarint()}
	}
	b.Sets = make([]MetadataSet, d.Count(3))
	for i := range b.Sets {
		b.Sets[i].Key = d.string()
		present := d.bool()
		if value := d.Bytes(); present {
			b.Sets[i].Value = value
		}
	}
	return b
}
