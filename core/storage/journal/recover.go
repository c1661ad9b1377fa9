package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"ursula/core/base/formats"
)

var (
	errUnsealed = errors.New("the segment has no seal, but a later one was written")
	errTooBig   = errors.New("the file is larger than a segment can be")
	errRenamed  = errors.New("the header carries another segment's number")
	errOrder    = errors.New("the generation is lower than that of the segment before")
)

// recovery is one pass over all segments, in order.
type recovery struct {
	journal *Journal
	replay  Replay
	buffer  []byte            // reused for every segment
	last    map[chain]*opened // the latest segment of each chain
	open    []*opened         // segments without a seal
	records int64             // number of live records so far
}

// opened is a segment that recovery has read.
type opened struct {
	*segment
	scan scan
}

// recover replays all segments of the directory. Afterwards every segment has a seal on
// disk, and segments without a frame are gone.
func (j *Journal) recover(replay Replay) error {
	numbers, err := j.listSegments()
	if err != nil {
		return fmt.Errorf("journal: recover: %w", err)
	}
	r := &recovery{journal: j, replay: replay, last: make(map[chain]*opened)}
	for _, number := range numbers {
		o, data, err := r.read(number)
		if err != nil {
			return err
		}
		if err := j.rewriteLast(o, data); err != nil {
			return fmt.Errorf("journal: recover %s: %w", o.name, err)
		}
		j.lastNumber = number
	}
	for _, o := range r.open {
		if err := j.sealRecovered(o); err != nil {
			return fmt.Errorf("journal: recover %s: %w", o.name, err)
		}
	}
	return j.fs.SyncDir(j.options.Dir)
}

// rewriteLast makes the last frame and the seal of a segment durable. What follows from them, such
// as a seal, a trim or the removal of older copies, must not survive a power loss without them.
//
// The process that wrote them may have been killed before its sync, or that may have failed. Linux
// then keeps the pages, and marks them clean, so another sync alone would write nothing. It may
// also evict them at any time, so the bytes come from data, which was replayed.
func (j *Journal) rewriteLast(o *opened, data []byte) error {
	end := o.scan.end
	if o.scan.sealed {
		end += sealSize
	}
	if trimmed := len(data) < int(o.capacity); trimmed || end == o.scan.last {
		// A trim follows the seal's successful sync.
		return nil
	}
	return j.writeDurably(o.name, data[o.scan.last:end], o.scan.last)
}

func (j *Journal) writeDurably(name string, b []byte, at int) error {
	f, err := j.fs.OpenReadWrite(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(b, int64(at)); err != nil {
		return err
	}
	return f.Sync()
}

// listSegments also removes spares that a crash left unfinished.
func (j *Journal) listSegments() ([]uint64, error) {
	names, err := j.fs.List(j.options.Dir)
	if err != nil {
		return nil, err
	}
	var numbers []uint64
	for _, name := range names {
		if number, ok := parseSegmentName(name); ok {
			numbers = append(numbers, number)
		} else if strings.HasSuffix(name, spareSuffix) {
			if err := j.fs.Remove(filepath.Join(j.options.Dir, name)); err != nil {
				return nil, err
			}
		}
	}
	return numbers, nil
}

// read replays one segment. It returns the file's content, which is valid until the next call.
func (r *recovery) read(number uint64) (*opened, []byte, error) {
	j := r.journal
	name := filepath.Join(j.options.Dir, segmentName(number, segmentSuffix))
	data, err := r.load(name)
	if err != nil {
		return nil, nil, err
	}
	o := &opened{segment: &segment{name: name, size: int64(len(data)), closed: true, end: int64(len(data))}}
	o.number = number
	j.registry.add(o.segment)
	o.scan, err = scanSegment(name, data, func(rec Record, p Position) error { return r.deliver(o.segment, rec, p) })
	if err != nil {
		return nil, nil, err
	}
	o.header = o.scan.header
	o.end = int64(o.scan.end + sealSize)
	return o, data, r.checkOrder(o, number)
}

// load reads a file into the reused buffer.
func (r *recovery) load(name string) ([]byte, error) {
	f, err := r.journal.fs.Open(name)
	if err != nil {
		return nil, fmt.Errorf("journal: recover: %w", err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, fmt.Errorf("journal: recover %s: %w", name, err)
	}
	if size > MaxSegmentBytes {
		return nil, &CorruptionError{File: name, Offset: MaxSegmentBytes, Err: errTooBig}
	}
	if fits := r.journal.options.Fits; fits != nil {
		if err := fits(size, r.records); err != nil {
			return nil, fmt.Errorf("journal: recover %s: %w", name, err)
		}
	}
	if int64(cap(r.buffer)) < size {
		r.buffer = nil // so that the collector can free it for the next one
		r.buffer = make([]byte, size)
	}
	data := r.buffer[:size]
	if _, err := f.ReadAt(data, 0); err != nil && err != io.EOF {
		return nil, fmt.Errorf("journal: recover %s: %w", name, err)
	}
	return data, nil
}

// deliver replays a record and subtracts the records that it made obsolete.
func (r *recovery) deliver(s *segment, rec Record, p Position) error {
	r.journal.registry.addLive(s, 1, int64(padded(int(p.Length))))
	obsolete, err := r.replay(rec, p)
	if err != nil {
		return fmt.Errorf("journal: replay record at %s:%d: %w", s.name, p.Offset, err)
	}
	r.journal.registry.obsolete(obsolete)
	r.records += int64(1 - len(obsolete))
	return nil
}

// checkOrder checks a segment against those before it.
func (r *recovery) checkOrder(o *opened, number uint64) error {
	j := r.journal
	if o.scan.number != number {
		return &CorruptionError{File: o.name, Err: errRenamed}
	}
	if o.generation < j.generation {
		return &CorruptionError{File: o.name, Err: errOrder}
	}
	j.generation = o.generation
	if !o.scan.sealed {
		r.open = append(r.open, o)
	}
	if o.scan.empty() {
		return nil
	}
	before := r.last[o.chain()]
	r.last[o.chain()] = o
	return checkContiguous(before, o)
}

// checkContiguous checks that nothing is missing between two segments of a chain.
func checkContiguous(before, o *opened) error {
	if before == nil {
		return nil
	}
	if !before.scan.sealed {
		return &CorruptionError{File: before.name, Offset: int64(before.scan.end), Err: errUnsealed}
	}
	if o.scan.frames > 0 && o.scan.first != before.scan.next {
		return &CorruptionError{File: o.name, Offset: headerSize,
			Err: fmt.Errorf("frames %d to %d are missing before it", before.scan.next, o.scan.first-1)}
	}
	return nil
}

// Tail is what follows the last valid frame of a segment without a seal.
type Tail struct {
	Segment uint64
	Offset  int64
	Torn    bool // it has other bytes than zeros
}

// sealRecovered seals a segment that a crash left open, or removes it if it has no frames. The seal
// overwrites a torn tail, and makes the next recovery treat the last frame as acknowledged.
func (j *Journal) sealRecovered(o *opened) error {
	if beforeCut := j.options.BeforeCut; beforeCut != nil {
		if err := beforeCut(Tail{Segment: o.number, Offset: int64(o.scan.end), Torn: o.scan.torn}); err != nil {
			return err
		}
	}
	if o.scan.frames == 0 {
		j.registry.drop(o.segment)
		return j.fs.Remove(o.name)
	}
	return j.writeDurably(o.name, encodeSeal(o.salt, o.scan.next), o.scan.end)
}

// scan is the result of reading a segment.
type scan struct {
	header
	last   int    // offset of the last valid frame; end if there is none
	end    int    // offset after the last valid frame, before the seal
	frames int    // excluding the seal
	first  uint64 // sequence of the first frame
	next   uint64 // sequence that a further frame would carry
	sealed bool
	torn   bool // something other than zeros follows the last frame
}

// empty reports that no frame was ever written to the segment, not even in part.
func (s scan) empty() bool { return s.frames == 0 && !s.torn && !s.sealed }

// scanSegment reads a whole segment and calls visit with each record. It distinguishes a
// torn tail from damage: an invalid frame was acknowledged once if a valid frame follows it,
// or if the file was trimmed to its seal. Damage is a *CorruptionError with the given name.
func scanSegment(name string, data []byte, visit func(Record, Position) error) (scan, error) {
	h, err := decodeHeader(data)
	if errors.Is(err, formats.ErrNewer) {
		return scan{}, fmt.Errorf("journal segment %s: %w", name, err)
	} else if err != nil {
		return scan{}, &CorruptionError{File: name, Err: fmt.Errorf("segment header: %w", err)}
	}
	s := scan{header: h, last: headerSize, end: headerSize}
	for !s.sealed {
		f, err := decodeFrame(data[s.end:], h.salt)
		if err != nil {
			return s, s.endOfFrames(name, data, err)
		}
		if err := s.addFrame(name, f, visit); err != nil {
			return s, err
		}
	}
	return s, nil
}

// addFrame checks a frame's sequence number and visits its records.
func (s *scan) addFrame(name string, f frame, visit func(Record, Position) error) error {
	if s.frames > 0 && f.sequence != s.next {
		return &CorruptionError{File: name, Offset: int64(s.end),
			Err: fmt.Errorf("frame %d follows frame %d", f.sequence, s.next-1)}
	}
	if f.seal {
		s.sealed, s.next = true, f.sequence
		return nil
	}
	if err := s.visitRecords(name, f, visit); err != nil {
		return err
	}
	if s.frames == 0 {
		s.first = f.sequence
	}
	s.next = f.sequence + 1
	s.frames++
	s.last, s.end = s.end, s.end+f.size()
	return nil
}

// visitRecords relies on the frame's checksum and checks only the structure.
func (s *scan) visitRecords(name string, f frame, visit func(Record, Position) error) error {
	for at := 0; at < len(f.body); {
		offset := s.end + frameHeaderSize + at
		r, length, err := decodeRecord(f.body[at:])
		if err != nil {
			return &CorruptionError{File: name, Offset: int64(offset), Err: fmt.Errorf("record: %w", err)}
		}
		p := Position{Segment: s.number, Offset: uint32(offset), Length: uint32(length)}
		if err := visit(r, p); err != nil {
			return err
		}
		at += padded(length)
	}
	return nil
}

var (
	errTruncated = errors.New("the file is shorter than it was made, and has no seal")
	errFlipped   = errors.New("the last frame was written whole, and has a flipped bit")
)

// endOfFrames classifies the bytes after the last valid frame. It returns nil for zeros or a torn
// tail, and an error for damage.
func (s *scan) endOfFrames(name string, data []byte, cause error) error {
	rest := data[s.end:]
	s.torn = !allZero(rest)
	if at, found := findFrame(rest, s.salt); found {
		return &CorruptionError{File: name, Offset: int64(s.end),
			Err: fmt.Errorf("frame: %w, and a valid frame follows at offset %d", cause, s.end+at)}
	}
	if len(data) < int(s.capacity) {
		return &CorruptionError{File: name, Offset: int64(s.end), Err: errTruncated}
	}
	if flip, found := frameFlip(rest, s.salt); found && !mayBeTorn(data, s.end, flip, s.salt) {
		return &CorruptionError{File: name, Offset: int64(s.end), Err: errFlipped}
	}
	return nil
}

// findFrame returns the first aligned offset at which a valid frame begins.
func findFrame(data []byte, salt uint64) (at int, found bool) {
	const saltAt = 8
	pattern := le.AppendUint64(nil, salt)
	for from := saltAt; from < len(data); from++ {
		i := bytes.Index(data[from:], pattern)
		if i < 0 {
			return 0, false
		}
		from += i
		at := from - saltAt
		if at%alignment != 0 {
			continue
		}
		if _, err := decodeFrame(data[at:], salt); err == nil {
			return at, true
		}
	}
	return 0, false
}

// allZero compares b with itself shifted by one byte, because bytes.Equal is much faster than a
// loop.
func allZero(b []byte) bool {
	return len(b) == 0 || b[0] == 0 && bytes.Equal(b[1:], b[:len(b)-1])
}
