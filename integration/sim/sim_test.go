package sim

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
)

var (
	firstSeed = flag.Uint64("sim.seed", 1, "first seed")
	total     = flag.Duration("sim.time", time.Hour, "simulated time of faults, over all seeds")
	length    = flag.Duration("sim.length", 5*time.Minute, "simulated time of faults for each seed")
)

// TestSeeds simulates consecutive seeds side by side, and goes on after failures.
func TestSeeds(t *testing.T) {
	var mu sync.Mutex
	var seeds, failed int
	sum := Result{Counts: make(map[string]int)}
	planned := max(int(*total / *length), 1)
	for i := range planned {
		seed := *firstSeed + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := Run(t, NewPlan(seed, *length), func(c *Cluster) error {
				watchRaft(c)
				if err := c.startRoughly(context.Background()); err != nil {
					return err
				}
				return simulate(c)
			})
			t.Logf("simulated %v in %v of CPU time", r.Simulated.Round(time.Second), r.CPU.Round(100*time.Millisecond))
			mu.Lock()
			defer mu.Unlock()
			seeds, sum.Simulated, sum.CPU = seeds+1, sum.Simulated+r.Simulated, sum.CPU+r.CPU
			if t.Failed() {
				failed++
			}
			for name, n := range r.Counts {
				sum.Counts[name] += n
			}
		})
	}
	t.Cleanup(func() {
		if seeds == 0 {
			return
		}
		for _, name := range slices.Sorted(maps.Keys(sum.Counts)) {
			t.Logf("%8d  %s", sum.Counts[name], name)
		}
		fmt.Printf("simulated %v with %d seeds, of which %d failed, in %v of CPU time (%.0f s for each hour)\n",
			sum.Simulated.Round(time.Second), seeds, failed, sum.CPU.Round(time.Second), sum.CPU.Seconds()/sum.Simulated.Hours())
		if time.Duration(seeds-failed)**length >= time.Hour {
			checkCoverage(t, sum.Counts)
		}
	})
}

// checkCoverage fails unless every fault has had an effect, and every operation has succeeded.
func checkCoverage(t *testing.T, counts map[string]int) {
	names := []string{faultPrefix + firstStartFault, watchedEntries, watchedVotes}
	for _, f := range faults() {
		names = append(names, faultPrefix+f.name)
	}
	for _, kind := range clients.Kinds() {
		names = append(names, donePrefix+kind)
	}
	for _, kind := range operatorKinds() {
		names = append(names, operatorPrefix+kind)
	}
	for _, name := range names {
		if counts[name] == 0 {
			t.Errorf("never happened: %s", name)
		}
	}
}
