package buckets

import (
	"fmt"
	"testing"
)

// A small bucket does not wait for the streams of others, and all passes together stay within their
// budget.
func TestPassesFollowTheSizesOfTheirBuckets(t *testing.T) {
	const streams, rounds = 365 * roundStreams, 365
	for _, others := range []int64{1, 100} {
		costs := map[string]int64{"small": 5000}
		for i := range others {
			costs[fmt.Sprint("large", i)] = (streams - costs["small"]) / others
		}
		s, passes, read := make(schedule), make(map[string]int), int64(0)
		for range rounds {
			for _, bucket := range s.round(costs, streams) {
				passes[bucket]++
				read += costs[bucket]
			}
		}
		if passes["small"] != rounds || passes["large0"] != 1 || read > 2*rounds*roundStreams {
			t.Errorf("beside %d buckets: %d passes over the small one, %d over a large one, %d streams read", others, passes["small"], passes["large0"], read)
		}
	}
}
