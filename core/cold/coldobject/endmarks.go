package coldobject

import (
	"encoding/binary"
	"sort"
)

// markEvery is about the number of bytes of a table of ends between two marks.
const markEvery = 4 << 10

// markMemory is the size of an endMark.
const markMemory = 16

// endMark is a place in a table of ends at which decoding can begin. Without marks, a reader that goes through a range
// piece by piece would decode the table from its beginning for each piece. Marks are not stored.
type endMark struct {
	end uint64 // the last record end before the place
	at  int    // index in the table
}

// markEnds returns the marks of a valid table of ends that begins at from. A short table has none.
func markEnds(from uint64, table []byte) (marks []endMark) {
	for at, next := 0, markEvery; next < len(table); {
		delta, n := binary.Uvarint(table[at:])
		if from, at = from+delta, at+n; at >= next {
			marks, next = append(marks, endMark{from, at}), at+markEvery
		}
	}
	return marks
}

// markBefore returns the last mark before which no record ends after a position.
func (e Entry) markBefore(position uint64) endMark {
	if i := sort.Search(len(e.marks), func(i int) bool { return e.marks[i].end > position }); i > 0 {
		return e.marks[i-1]
	}
	return endMark{end: e.From}
}
