package scenario

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"

	"ursula/integration/lib/testtier"
	"ursula/integration/sim/exact"
)

// Histories runs the seeded histories of a package's tests, with the flags of the simulations. The
// names of such tests begin with TestSeeds, and the flags apply to each of them:
//
//	go run ./integration/sim/exact/gotest ./core/cold ./core/restore -v -run TestSeeds -sim.seed 1000 -sim.for 1m
type Histories struct {
	first, count uint64
	wallTime     time.Duration
	failFast     bool
}

// NewHistories defines the flags. Call it once, to initialize a variable of a test file.
func NewHistories() *Histories {
	h := new(Histories)
	flag.Uint64Var(&h.first, "sim.seed", 0, "first seed")
	flag.Uint64Var(&h.count, "sim.seeds", 0, "number of seeds; without it and -sim.for, the fixed ones")
	flag.DurationVar(&h.wallTime, "sim.for", 0, "begin new seeds for so long, in real time")
	flag.BoolVar(&h.failFast, "sim.failfast", false, "stop at the first failure")
	return h
}

// PlaysAllHere reports whether Run plays all fixed seeds in this process, so that a test can check
// what they have covered.
func (h *Histories) PlaysAllHere() bool { return h.fixed() && !testtier.IsShort() && !exact.Enabled }

func (h *Histories) fixed() bool { return h.first == 0 && h.count == 0 && h.wallTime == 0 }

// Run plays consecutive seeds of a top-level test, each in a bubble of its own. Without flags,
// their number is testtier.Seeds(fixed).
func (h *Histories) Run(t *testing.T, fixed uint64, play func(t *testing.T, seed uint64)) {
	if os.Getenv(childVariable) != "" {
		defer exact.Begin(h.first, collectEvery).End()
		synctest.Test(t, func(t *testing.T) { play(t, h.first) })
		return
	}
	var played uint64
	for began := time.Now(); h.wantsMore(played, fixed, time.Since(began)); played++ {
		seed := h.first + played
		args := []string{"-test.run=^" + t.Name() + "$", fmt.Sprint("-sim.seed=", seed), "-sim.seeds=1"}
		passed := t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			if exact.Enabled {
				spawn(t, args)
			} else {
				synctest.Test(t, func(t *testing.T) { play(t, seed) })
			}
		})
		if passed {
			continue
		}
		fmt.Println(exact.Rerun(args))
		if h.failFast || h.fixed() {
			return
		}
	}
	if h.wallTime > 0 {
		fmt.Printf("%s has played %d seeds from %d on\n", t.Name(), played, h.first)
	}
}

const (
	// childVariable is set in a process that plays one seed, as exact replay requires.
	childVariable = "URSULA_SIM_HISTORY"
	// collectEvery is the number of steps between its garbage collections.
	collectEvery = 5000
)

// spawn plays a seed in a process of its own.
func spawn(t *testing.T, args []string) {
	child := exec.CommandContext(t.Context(), os.Args[0], args...)
	child.Env = append(append(os.Environ(), childVariable+"=1"), exact.Environment()...)
	if output, err := child.CombinedOutput(); err != nil {
		fmt.Fprintf(t.Output(), "%s%v\n", output, err)
		t.Fail()
	}
}

func (h *Histories) wantsMore(played, fixed uint64, elapsed time.Duration) bool {
	switch {
	case h.wallTime > 0:
		return elapsed < h.wallTime
	case h.count > 0:
		return played < h.count
	}
	return played < testtier.Seeds(fixed)
}
