package replay

import (
	"fmt"
	"maps"
	"math"
	"testing"
	"time"

	"ursula/integration/cluster"
)

// roundTrip is long beside the work of a read, and shorter than a follower waits for its leader.
const roundTrip = 100 * time.Millisecond

// BenchmarkTrips counts serial round trips between servers, by the time that delayed links add to a
// read.
func BenchmarkTrips(b *testing.B) {
	c := cluster.Start(b, cluster.Config{Args: []string{"--groups", "3"}})
	w := newWriter(b, c.Node(1).URL())
	for i := range 200 {
		w.json(fmt.Sprint("inbox-", i), w.tokens(100))
	}
	all := inbox(maps.Clone(w.messages))
	w.json("chat", w.tokens(2_000_000))
	least := func(read reader, url string, delay time.Duration) time.Duration {
		for _, node := range c.Nodes() {
			c.Network.Around(node.ID, cluster.Conditions{Delay: delay / 2})
		}
		shortest := time.Duration(math.MaxInt64)
		for range 3 {
			begun := time.Now()
			check(b, read(b.Context(), url))
			shortest = min(shortest, time.Since(begun))
		}
		return shortest
	}
	count := func(run string, read reader) {
		var most time.Duration
		for _, url := range c.URLs()[:2] { // at least one of two nodes follows a stream's group
			most = max(most, least(read, url, roundTrip)-least(read, url, 0))
		}
		record(b, run, "follower", figure{"round trips", math.Round(float64(most) / float64(roundTrip)), ""})
	}
	count("trips-sse", events("chat", w.messages["chat"]))
	count("trips-inbox", all)
}
