package sim

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// underLoad makes appends of 100 bytes at random times and to random streams, each at its leader.
// It returns their median latency, and the TCP segments between nodes for each. The first second
// does not count, so that ticks have begun if they will.
func (f *floor) underLoad(rate, measured int) (median time.Duration, segments float64) {
	const streams = 300
	var all sync.WaitGroup
	leaders := make([]*Server, streams)
	path := func(i int) string { return fmt.Sprint("/v1/stream/s", i) }
	for i := range leaders {
		leaders[i], _ = f.serversOf(fmt.Sprint("s", i))
		f.do(leaders[i], http.MethodPut, path(i), "")
	}
	random, body := rand.New(rand.NewPCG(1, 2)), `"`+strings.Repeat("x", 98)+`"`
	times := make([]time.Duration, rate+measured)
	var sent atomic.Int64
	for n := range times {
		if n == rate {
			// The network consults a rule for each segment only if the rule has a lag.
			f.network.add(rule{lag: time.Nanosecond, match: func(from, to netip.Addr) bool {
				if from != to && from != f.clients.ip && to != f.clients.ip {
					sent.Add(1)
				}
				return false
			}})
		}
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
	return slices.Sorted(slices.Values(times[rate:]))[measured/2], float64(sent.Load()) / float64(measured)
}

func TestFloorUnderLoad(t *testing.T) {
	const trip, rate = time.Millisecond, 2000
	for _, c := range []struct {
		sync    time.Duration
		shards  int
		appends int
		limit   time.Duration
	}{
		{100 * time.Microsecond, 1, 1200, 1400 * time.Microsecond},
		// A single journal syncs without a pause at this rate, so an entry takes two syncs. An
		// append first waits for half of the entry before its own, which makes three. The
		// phases of the nodes' syncs move the median by up to 5% for about a second at a time, so
		// these cases measure for four.
		{time.Millisecond, 1, 8000, 3250 * time.Microsecond},
		{2 * time.Millisecond, 1, 8000, 6300 * time.Microsecond},
		{time.Millisecond, 3, 1200, 3000 * time.Microsecond},
		{2 * time.Millisecond, 3, 1200, 4500 * time.Microsecond},
	} {
		t.Run(fmt.Sprintf("S=%v,shards=%d", c.sync, c.shards), func(t *testing.T) {
			p := floorPlan(c.sync)
			p.Edges, p.Config.JournalShards = 0, c.shards
			playFloor(t, p, trip, func(f *floor) {
				median, _ := f.underLoad(rate, c.appends)
				f.Report("median append at the leader, %d a second, R = %v, S = %v, --journal-shards %d: %v",
					rate, trip, c.sync, c.shards, median.Round(10*time.Microsecond))
				if median > c.limit {
					f.Fail(fmt.Errorf("the median append takes %v, want at most %v", median, c.limit))
				}
			})
		})
	}
}

// The prices of large clusters rest on the traffic between nodes at this rate. Simulated nodes are
// never short of CPU, so the rate alone must bring the ticks.
func TestFloorYieldsToThePriceOfHeavyTraffic(t *testing.T) {
	const rate, limit = 4000, 1.6
	p := floorPlan(100 * time.Microsecond)
	p.Edges = 0
	playFloor(t, p, time.Millisecond, func(f *floor) {
		median, segments := f.underLoad(rate, 1200)
		f.Report("median append at the leader, %d a second, R = 1ms, S = 100µs, with ticks: %v, and %.2f segments between nodes for each",
			rate, median.Round(10*time.Microsecond), segments)
		if segments > limit {
			f.Fail(fmt.Errorf("an append takes %.2f segments between nodes, want at most %g", segments, limit))
		}
	})
}
