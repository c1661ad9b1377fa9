package coldobject

import (
	"encoding/binary"
	"slices"
	"testing"
)

// Decoding begins shortly before the wanted ends, wherever in a long table they are.
func TestEndsAreFoundFromMarks(t *testing.T) {
	const from = 1000
	var ends []uint64
	for end := uint64(from); len(ends) < 50_000; {
		end += 1 + uint64(len(ends)%200) // lengths that encode to one or two bytes
		ends = append(ends, end)
	}
	to := ends[len(ends)-1]
	table, err := encodeEnds(from, to, ends)
	if err != nil {
		t.Fatal(err)
	}
	index, err := decodeIndex(encodeIndex([]Entry{{Name: "v1/s", From: from, To: to, ends: table}}), 1, to)
	if err != nil {
		t.Fatal(err)
	}
	e := index.Entries()[0]
	for i := range len(ends) - 2 {
		before, _ := slices.BinarySearch(ends, e.markBefore(ends[i]).end)
		if skipped := i - before; skipped > markEvery+binary.MaxVarintLen64 {
			t.Fatalf("%d ends are decoded before end %d", skipped, i)
		}
	}
	for _, mark := range e.marks[:len(e.marks)-1] {
		at, _ := slices.BinarySearch(ends, mark.end)
		for i := at - 1; i <= at+1; i++ {
			if got := slices.Collect(e.Ends(ends[i], ends[i+2])); !slices.Equal(got, ends[i+1:i+3]) {
				t.Fatalf("after %d: %d", ends[i], got)
			}
		}
	}
	if got := slices.Collect(e.After(ends[9]).Ends(ends[40_000], to)); !slices.Equal(got, ends[40_001:]) {
		t.Errorf("an entry without its beginning has %d ends", len(got))
	}
}
