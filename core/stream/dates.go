package stream

import (
	"encoding/binary"
	"slices"
)

// Dated is the tail of a stream at a point in time. All bytes before Tail were written at or before
// Time.
type Dated struct {
	Time int64 // Unix milliseconds
	Tail uint64
}

// maxDates is the most Dated values that a stream keeps. Retention by age uses these values to tell
// how old the stream's bytes are. At the limit, the oldest Dated is dropped. The bytes that it
// covered then fall under the next Dated, so they count as younger than they are, and their trim is
// delayed.
const maxDates = 32

// date applies OpDate: it records the stream's current tail and the time, for retention by age. It
// does nothing if the stream has not grown since the last OpDate.
func (m *Machine) date(c *Command) Result {
	s, err := m.writable(c.Name, c.Now)
	switch {
	case err != nil:
		return Result{Err: err}
	case s.id != c.ID:
		return Result{Err: ErrForeignOffset}
	}
	dates, now := s.readExtra().dates, Dated{c.Now, s.tail}
	if last := len(dates) - 1; last >= 0 {
		if dates[last].Tail == s.tail {
			return Result{}
		}
		now.Time = max(now.Time, dates[last].Time) // a clock may go back
	}
	s.editExtra().dates = append(slices.Clone(dates[max(0, len(dates)-maxDates+1):]), now)
	return Result{}
}

// forgetDates drops the Dated values that describe only trimmed bytes. Retention by age no longer
// needs them.
func (r *extraFields) forgetDates() {
	r.dates = slices.DeleteFunc(slices.Clone(r.dates), func(d Dated) bool { return d.Tail <= r.first.Position })
}

func (s *state) appendDates(dst []byte) []byte {
	dates := s.readExtra().dates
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
		s.editExtra().dates = append(s.extra.dates, Dated{Time: d.Varint(), Tail: d.Uvarint()})
	}
}
