package node

import (
	"slices"
	"testing"

	"ursula/core/stream"
)

func TestTwoHistoriesNumberTheirObjectsDifferently(t *testing.T) {
	history := func() (firsts []uint64) {
		var o objectNumbers
		for term := uint64(1); term <= 64; term++ {
			o.led(term)
			first := o.next()
			if first>>stream.ObjectTermShift != term || uint32(first) >= 1<<31 {
				t.Errorf("term %d begins with %#x", term, first)
			}
			for i, seen := range []uint64{term, 0, term - 1} {
				o.led(seen)
				if got, want := o.next(), first+uint64(i)+1; got != want {
					t.Errorf("term %d continues with %#x, want %#x", term, got, want)
				}
			}
			firsts = append(firsts, first)
		}
		return firsts
	}
	if one, other := history(), history(); slices.Equal(one, other) {
		t.Errorf("both histories have %#x", one)
	}
}

// A counter that is drawn from 0 would be too low in one of 512 terms.
func TestNoTermBeginsWithANumberThatRelease06MayHaveUsed(t *testing.T) {
	var o objectNumbers
	for term := uint64(1); term <= 20_000; term++ {
		o.led(term)
		if first := o.next(); uint32(first) < stream.FirstRandomCounter || uint32(first) >= counterStarts {
			t.Fatalf("term %d begins with %#x", term, first)
		}
	}
}
