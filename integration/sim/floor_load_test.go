package sim

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// medianUnderLoad makes appends of 100 bytes at random times and to random streams, each at its
// leader, and returns their median latency. The first half second does not count, so that ticks
// would have begun.
func (f *floor) medianUnderLoad(rate int) time.Duration {
	const streams, measured = 300, 1200
	var all sync.WaitGroup
	leaders := make([]*Server, streams)
	path := func(i int) string { return fmt.Sprint("/v1/stream/s", i) }
	for i := range leaders {
		leaders[i], _ = f.serversOf(fmt.Sprint("s", i))
		f.do(leaders[i], http.MethodPut, path(i), "")
	}
	random, body := rand.New(rand.NewPCG(1, 2)), `"`+strings.Repeat("x", 98)+`"`
	times := make([]time.Duration, rate/2+measured)
	for n := range times {
		time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Second) / float64(rate)))
		i := random.IntN(streams)
		all.Go(func() {
			times[n] = timed(func() {
				if _, _, err := f.send(leaders[i], http.MethodPost, path(i), body); err != nil {
					f.Fail(err)
				}
			})
		})
	}
	all.Wait()
	return slices.Sorted(slices.Values(times[rate/2:]))[measured/2]
}

func TestFloorUnderLoad(t *testing.T) {
	const trip, rate = time.Millisecond, 2000
	for _, c := range []struct {
		sync   time.Duration
		shards int
		limit  time.Duration
	}{
		{100 * time.Microsecond, 1, 1400 * time.Microsecond},
		// A single journal syncs without a pause at this rate, so an entry takes two syncs. An
		// append first waits for half of the entry before its own, which makes three.
		{time.Millisecond, 1, 3250 * time.Microsecond},
		{2 * time.Millisecond, 1, 6150 * time.Microsecond},
		{time.Millisecond, 3, 3000 * time.Microsecond},
		{2 * time.Millisecond, 3, 4500 * time.Microsecond},
	} {
		t.Run(fmt.Sprintf("S=%v,shards=%d", c.sync, c.shards), func(t *testing.T) {
			p := floorPlan(c.sync)
			p.Edges, p.Config.JournalShards = 0, c.shards
			playFloor(t, p, trip, func(f *floor) {
				median := f.medianUnderLoad(rate)
				f.Report("median append at the leader, %d a second, R = %v, S = %v, --journal-shards %d: %v",
					rate, trip, c.sync, c.shards, median.Round(10*time.Microsecond))
				if median > c.limit {
					f.Fail(fmt.Errorf("the median append takes %v, want at most %v", median, c.limit))
				}
			})
		})
	}
}
