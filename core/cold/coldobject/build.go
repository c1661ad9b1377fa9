package coldobject

import (
	"fmt"
	"slices"

	"ursula/core/base/pacer"
	"ursula/core/stream"
)

// Range is an input of Build: the bytes of one stream between the positions From and To.
type Range struct {
	Name  stream.Name
	ID    uint64 // the stream's incarnation, which tells apart streams that have had the same name
	From  uint64
	To    uint64
	Parts [][]byte // the bytes of [From, To), in order
	Ends  []uint64 // where records end, strictly ascending, within (From, To]

	// JSON is set instead of Ends if the records are JSON messages. Build finds their ends in
	// Parts.
	JSON bool

	// Copied is set instead of Ends if the bytes are copied from other cold objects. It holds the
	// Entry of each source range, and Build takes the record ends from these. The source ranges
	// must be adjacent and cover [From, To).
	Copied []Entry
}

// Fitting returns the longest prefix of ranges whose bytes and encoded record ends take at most
// limit bytes, but at least one source range. The ranges must have Copied set, and one part each.
// The last one returned may be shortened in place.
func Fitting(ranges []Range, limit int) []Range {
	size := 0
	for i := range ranges {
		r := &ranges[i]
		for n, e := range r.Copied {
			size += int(e.To-e.From) + len(e.ends)
			if size <= limit || i+n == 0 {
				continue
			}
			if n == 0 {
				return ranges[:i]
			}
			r.To, r.Copied, r.Parts = e.From, r.Copied[:n], [][]byte{r.Parts[0][:e.From-r.From]}
			return ranges[:i+1]
		}
	}
	return ranges
}

// Object is a cold object that is complete but not stored yet.
type Object struct {
	ID      ID
	Parts   [][]byte // the object's content; shares memory with the ranges
	Size    int64    // object size in bytes
	Offsets []uint64 // for each range, its offset in the object's uncompressed payload

	// Inputs of Compress.
	job    *pacer.Job
	blocks [][][]byte
	index  []byte
	footer footer
}

// Build creates an uncompressed object (format version 2) with the ranges in the given order. The
// bytes are not copied, so the ranges' parts must not change while the object is in use. The error
// wraps ErrRange if a range is inconsistent or overlaps another, and ErrLimit if the data or the
// index is too large. The job, which may be nil, also paces the object's Compress.
func Build(job *pacer.Job, id ID, ranges []Range) (*Object, error) {
	pack := packer{id: id}
	entries := make([]Entry, 0, len(ranges))
	s := &Object{ID: id, job: job, Offsets: make([]uint64, 0, len(ranges))}
	var offset uint64
	for i := range ranges {
		job.Yield()
		r := &ranges[i]
		e, err := r.entry(offset)
		if err != nil {
			return nil, fmt.Errorf("build %s: %s: %w", id.Key(), r.Name, err)
		}
		for _, part := range r.Parts {
			pack.add(part)
		}
		entries = append(entries, e)
		s.Offsets = append(s.Offsets, offset)
		offset += r.To - r.From
	}
	pack.close()
	s.blocks = pack.blocks()
	if err := s.seal(pack.parts, entries, offset); err != nil {
		return nil, fmt.Errorf("build %s: %w", id.Key(), err)
	}
	return s, nil
}

// seal adds the index and the footer to the blocks.
func (s *Object) seal(blocks [][]byte, entries []Entry, data uint64) error {
	slices.SortFunc(entries, Entry.compare)
	for i := 1; i < len(entries); i++ {
		if !entries[i-1].before(entries[i]) {
			return fmt.Errorf("%w: %s overlaps itself at %d", ErrRange, entries[i].Name, entries[i].From)
		}
	}
	index := encodeIndex(entries)
	if data > MaxData || len(index) > MaxIndex {
		return fmt.Errorf("%w: %d bytes of data, %d of index", ErrLimit, data, len(index))
	}
	f := footer{
		version: versionPlain, id: s.ID, ranges: len(entries), data: data,
		index: len(index), plainIndex: len(index), indexSum: checksum(index),
	}
	s.Parts, s.Size, s.index, s.footer = append(blocks, index, f.encode()), f.plainSize(), index, f
	return nil
}

// entry validates the range and returns its entry for the object's index.
func (r *Range) entry(offset uint64) (Entry, error) {
	size := uint64(0)
	for _, part := range r.Parts {
		size += uint64(len(part))
	}
	switch {
	case r.Name == "" || len(r.Name) > stream.MaxStoredNameBytes:
		return Entry{}, fmt.Errorf("%w: name of %d bytes", ErrRange, len(r.Name))
	case r.To <= r.From || r.To > stream.MaxOffset:
		return Entry{}, fmt.Errorf("%w: [%d, %d)", ErrRange, r.From, r.To)
	case size != r.To-r.From:
		return Entry{}, fmt.Errorf("%w: [%d, %d) with %d bytes", ErrRange, r.From, r.To, size)
	}
	ends, err := r.encodeEnds()
	return Entry{Name: r.Name, ID: r.ID, From: r.From, To: r.To, Offset: offset, ends: ends}, err
}
