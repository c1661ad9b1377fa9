package coldobject

import (
	"slices"
	"testing"
)

func TestEntriesThatLoseTheirBeginning(t *testing.T) {
	ends, err := encodeEnds(100, 150, []uint64{110, 130, 150})
	if err != nil {
		t.Fatal(err)
	}
	whole := Entry{Name: "v1/s", ID: 7, From: 100, To: 150, Offset: 1000, ends: ends}
	for from, want := range map[uint64][]uint64{100: {110, 130, 150}, 105: {110, 130, 150}, 110: {130, 150}, 149: {150}} {
		e := whole.After(from)
		if got := slices.Collect(e.Ends(0, 150)); e.From != from || e.Offset != 900+from || !slices.Equal(got, want) {
			t.Errorf("from %d on: %+v with ends %d, want %d", from, e, got, want)
		}
	}
}
