package coldobject

import (
	"encoding/binary"
	"fmt"
	"iter"
)

// encodeEnds writes offsets as differences: the first from the beginning of
// its range, each other from the one before.
func encodeEnds(from, to uint64, ends []uint64) ([]byte, error) {
	b := make([]byte, 0, 2*len(ends))
	last := from
	for _, end := range ends {
		if end <= last || end > to {
			return nil, fmt.Errorf("%w: record end %d after %d in [%d, %d)", ErrRange, end, last, from, to)
		}
		b = binary.AppendUvarint(b, end-last)
		last = end
	}
	return b, nil
}

func (r *Range) encodeEnds() ([]byte, error) {
	if r.Copied == nil {
		return encodeEnds(r.From, r.To, r.Ends)
	}
	return joinEnds(r.From, r.To, r.Copied)
}

// joinEnds writes the ends that adjacent entries have.
func joinEnds(from, to uint64, entries []Entry) ([]byte, error) {
	var b []byte
	at, last := from, from
	for _, e := range entries {
		if e.From != at {
			return nil, fmt.Errorf("%w: an entry from %d on follows %d", ErrRange, e.From, at)
		}
		for end, rest := e.From, e.ends; len(rest) > 0; last = end {
			delta, n := binary.Uvarint(rest)
			end, rest = end+delta, rest[n:]
			b = binary.AppendUvarint(b, end-last)
		}
		at = e.To
	}
	if at != to {
		return nil, fmt.Errorf("%w: entries end at %d, not at %d", ErrRange, at, to)
	}
	return b, nil
}

// validEnds reports whether b is what encodeEnds writes for some offsets.
func validEnds(from, to uint64, b []byte) bool {
	for len(b) > 0 {
		delta, n := binary.Uvarint(b)
		if n <= 0 || delta == 0 || delta > to-from {
			return false
		}
		from += delta
		b = b[n:]
	}
	return true
}

// Ends returns the offsets within (from, to] at which records of the range end. There may be millions.
func (e Entry) Ends(from, to uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		mark := e.markBefore(from)
		for end, b := mark.end, e.ends[mark.at:]; len(b) > 0; {
			delta, n := binary.Uvarint(b)
			b = b[n:]
			if end += delta; end > to || end > from && !yield(end) {
				return
			}
		}
	}
}
