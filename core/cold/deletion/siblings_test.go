package deletion

import (
	"testing"

	"ursula/core/stream/slot"
)

func TestSharesShowEveryDescendant(t *testing.T) {
	shares, parents := []slot.Share{slot.All()}, []int{-1}
	for _, parent := range []int{0, 1, 1, 0, 2, 4, 3, 0, 2, 5, 9, 1} {
		kept, moved, _ := shares[parent].Halve()
		shares[parent] = kept
		shares, parents = append(shares, moved), append(parents, parent)
		for later := range shares {
			for group := range later {
				ancestor := later
				for ancestor > group {
					ancestor = parents[ancestor]
				}
				if got := mayDescend(shares[later], shares[group]); got != (ancestor == group) {
					t.Errorf("mayDescend(%+v, %+v) = %v", shares[later], shares[group], got)
				}
			}
		}
	}
}
