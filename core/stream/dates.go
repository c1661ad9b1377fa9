package stream

import (
	"encoding/binary"
	"slices"
)

// Dated says how far a stream was at a time: the bytes before are at least as old.
type Dated struct {
	Time int64 // Unix milliseconds
	Tail uint64
}

// maxDates bounds what a stream remembers. Without the oldest entry, its bytes count as younger.
const maxDates = 32

// date carries out OpDate: it notes how far a stream is now. A stream that has not grown since the last time stays as it is.
func (m *Machine) date(c *Command) Result {
	s, err := m.writable(c.Name, c.Now)
	switch {
	case err != nil:
		return Result{Err: err}
	case s.id != c.ID:
		return Result{Err: ErrForeignOffset}
	}
	dates, now := s.few().dates, Dated{c.Now, s.tail}
	if last := len(dates) - 1; last >= 0 {
		if dates[last].Tail == s.tail {
			return Result{}
		}
		now.Time = max(now.Time, dates[last].Time) // a clock may go back
	}
	s.change().dates = append(slices.Clone(dates[max(0, len(dates)-maxDates+1):]), now)
	return Result{}
}

// forgetDates drops those of bytes that clients can no longer read.
func (r *rare) forgetDates() {
	r.dates = slices.DeleteFunc(slices.Clone(r.dates), func(d Dated) bool { return d.Tail <= r.first.Position })
}

func (s *state) appendDates(dst []byte) []byte {
	dates := s.few().dates
	if len(dates) == 0 {
		return dst
	}
	dst = binary.AppendUvarint(dst, uint64(len(dates)))
	for _, d := range dates {
		dst = binary.AppendUvarint(binary.AppendVarint(dst, d.Time), d.Tail)
	}
	return dst
}

func (s *state) decodeDates(d *Decoder) {
	for range d.Count(2) {
		s.change().dates = append(s.rare.dates, Dated{Time: d.Varint(), Tail: d.Uvarint()})
	}
}
