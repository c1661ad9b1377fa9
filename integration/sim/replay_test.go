package sim

import (
	"context"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"

	"ursula/integration/sim/exact"
)

var replays = flag.Int("sim.replays", 0, "number of seeds that TestReplay runs twice; 0 skips the test")

// TestReplay requires equal traces: of each seed twice, and of the first one ten times more under
// CPU load.
func TestReplay(t *testing.T) {
	if *replays == 0 {
		t.Skip("`make sim-replay` runs it")
	}
	if !exact.Enabled {
		t.Fatal("this build has no exact replay")
	}
	t.Run("under load", func(t *testing.T) {
		traces := append(make([]string, 10), traceOf(t, *firstSeed))
		loaded, stop := context.WithCancel(t.Context())
		defer stop()
		for range runtime.GOMAXPROCS(0) {
			go func() {
				for loaded.Err() == nil {
					runtime.Gosched()
				}
			}()
		}
		var all sync.WaitGroup
		for i := range 10 {
			all.Go(func() { traces[i] = traceOf(t, *firstSeed) })
		}
		all.Wait()
		requireEqualTraces(t, traces...)
	})
	for i := range uint64(*replays) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			requireEqualTraces(t, traceOf(t, seed), traceOf(t, seed))
		})
	}
}

// traceOf runs a seed. One that fails must replay too, but one that panics leaves no trace.
func traceOf(t *testing.T, seed uint64) string {
	r, dir, err := spawnSeed(t.Context(), planOf(seed))
	if r.Trace == "" {
		t.Errorf("there is no trace: %v", err)
		return ""
	}
	os.RemoveAll(dir)
	if err != nil {
		return r.Trace + ", fails: " + symptomOf(err)
	}
	return r.Trace
}

func requireEqualTraces(t *testing.T, traces ...string) {
	if slices.Min(traces) != slices.Max(traces) {
		t.Fatalf("the traces differ: %q", traces)
	}
	t.Logf("%d times %s", len(traces), traces[0])
}
