package recovery

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// The simulation passes flags with this prefix to its processes.
var (
	firstSeed = flag.Uint64("sim.seed", 0, "first of the seeds that -sim.seeds asks for")
	seedCount = flag.Int("sim.seeds", 0, "number of histories to run in place of the fixed ones")
	dense     = flag.Bool("sim.dense", false, "hold goroutines in half of the histories")
)

// fixedSeeds are the histories of "make test-recovery".
func fixedSeeds() []uint64 { return []uint64{6, 9, 116, 4, 1, 104, 17, 2} }

func shapes() []shape { return []shape{{3, true}, {1, true}, {3, false}, {1, false}} }

// plan returns the cluster and the actions of a seed.
func plan(seed uint64) (shape, []action) {
	const length = 4
	random := rand.New(rand.NewPCG(seed, 0))
	s := shapes()[[]int{0, 0, 0, 1, 1, 2, 2, 3}[random.IntN(8)]]
	deck := slices.DeleteFunc(actions(), func(a action) bool { return !a.fits(s) })
	if len(deck) < length {
		deck = append(deck, deck...)
	}
	random.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	return s, deck[:length]
}

// swarmPlan is plan for exploration. Most seeds use only one or two kinds of actions, so that an
// action also meets what an earlier one of its kind has left.
func swarmPlan(seed uint64) (shape, []action) {
	s, steps := plan(seed)
	kinds := []int{1, 2, 2, len(steps)}[seed%4]
	for i := range steps {
		steps[i] = steps[i%kinds]
	}
	return s, steps
}

func TestHistories(t *testing.T) {
	t.Parallel()
	seeds, planOf, counts := fixedSeeds(), plan, new(tally)
	if *seedCount > 0 {
		seeds, planOf = nil, swarmPlan
		for i := range uint64(*seedCount) {
			seeds = append(seeds, *firstSeed+i)
		}
	}
	t.Cleanup(func() {
		t.Log(counts.counts)
		if *seedCount == 0 && counts.counts[histories] == len(seeds) {
			counts.require(t, foundInJournal, changedStreams, lostOffsets, cutOff, turnedAway, recoveredAgain, diverged)
		}
	})
	for _, seed := range seeds {
		s, steps := planOf(seed)
		t.Run(fmt.Sprintf("seed=%d,%v", seed, s), func(t *testing.T) {
			t.Parallel()
			p := s.plan(seed)
			p.Dense = *dense
			counts.addAll(simulate(t, s, p, func(h *history) {
				defer h.cluster.HoldGoroutines()()
				for _, step := range steps {
					h.cluster.Logf("action: %s", step.name)
					step.run(h)
				}
			}))
		})
	}
}

func TestFixedSeedsCoverEveryActionOnEveryShape(t *testing.T) {
	covered := map[string]bool{}
	for _, seed := range fixedSeeds() {
		s, steps := plan(seed)
		for _, step := range steps {
			covered[fmt.Sprint(step.name, s)] = true
		}
	}
	for _, s := range shapes() {
		for _, a := range actions() {
			if a.fits(s) && !covered[fmt.Sprint(a.name, s)] {
				t.Errorf("no fixed seed has the action %q on %v", a.name, s)
			}
		}
	}
}

// TestTwoOfThreeNodesAreLostUnderLoad follows the manual, without any flag that skips a check.
func TestTwoOfThreeNodesAreLostUnderLoad(t *testing.T) {
	t.Parallel()
	for _, s := range []shape{{3, true}, {3, false}} {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			p, counts := s.plan(*firstSeed), new(tally)
			p.Config.Cold.Interval = time.Hour
			counts.addAll(simulate(t, s, p, func(h *history) {
				w, nodes := h.load(), h.cluster.Nodes()
				w.begin(300)
				nodes[0].Kill()
				nodes[1].Kill()
				h.stopAll()
				w.abort()
				old := h.takeDisks()
				h.recoverFrom(old.of(nodes[2]), h.onDisks(old.of(nodes[2])))
				h.grow(old)
			}))
			counts.require(t, foundInJournal)
		})
	}
}

// TestNodesAreLostWhileGroupsSplit recovers from two of four nodes. Each has only some of the
// groups, and one was cut off while groups split and moved.
func TestNodesAreLostWhileGroupsSplit(t *testing.T) {
	t.Parallel()
	s := shape{4, true}
	simulate(t, s, s.plan(*firstSeed), (*history).loseNodesWhileGroupsSplit)
}

func (h *history) loseNodesWhileGroupsSplit() {
	w, survivors, splits := h.load(), h.shuffled()[:2], 4+h.random.IntN(16)
	h.await("groups split", func() bool {
		w.perform(2)
		logged := 0
		for _, node := range h.cluster.Nodes() {
			logged += strings.Count(node.Log(), `msg="group splits"`)
		}
		return logged >= splits
	})
	h.isolate(w, survivors[0])
	dirs := h.crash(w).of(survivors...)
	h.recoverFrom(dirs, h.onDisks(dirs), h.force()...)
	h.work(60)
	h.verifyIntact()
}

// TestAForgottenDirectoryIsReported recovers a cluster of four nodes from one directory, which
// lacks some groups, and then from two, which have all between them.
func TestAForgottenDirectoryIsReported(t *testing.T) {
	t.Parallel()
	s := shape{4, true}
	p := s.plan(*firstSeed)
	p.Config.Groups, p.PerNode = 8, 1
	simulate(t, s, p, func(h *history) {
		h.must(h.cluster.AwaitHealthy())
		h.checkpoint()
		dirs := h.takeDisks().of(h.cluster.Nodes()...)
		for count, warns := range map[int]bool{1: true, 2: false} {
			_, report, err := h.cluster.Recover(h.first, dirs[:count], "--dry-run")
			if h.must(err); strings.Contains(report, "groups are in none of these directories") != warns {
				h.t.Fatalf("the report for %d directories is\n%s", count, report)
			}
		}
	})
}

// TestABackupIsRestoredTwice lets two histories continue from one state. They must not share
// offsets or ETags.
func TestABackupIsRestoredTwice(t *testing.T) {
	t.Parallel()
	s := shape{1, true}
	simulate(t, s, s.plan(*firstSeed), func(h *history) {
		h.createBackup()
		for range 2 {
			h.stopAll()
			h.takeDisks()
			h.restore(h.backups[0].has, "--backup", h.backups[0].name)
			h.work(60)
			h.verifyIntact()
		}
	})
}

// What must happen in the fixed histories for their checks to mean anything.
const (
	histories      = "completed histories"
	foundInJournal = "operations that were found in a surviving journal"
	changedStreams = "streams that changed in a recovery"
	lostOffsets    = "offsets of lost appends"
	cutOff         = "survivors that were cut off"
	turnedAway     = "old members that were turned away"
	recoveredAgain = "recoveries before the first checkpoint"
	diverged       = "diverged histories"
)

// trimmedForks is too rare to be required of random histories.
const trimmedForks = "forks that lost what they inherited"

// tally counts events of histories that run in parallel.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *tally) add(event string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[string]int{}
	}
	c.counts[event] += n
}

func (c *tally) addAll(counts map[string]int) {
	for event, n := range counts {
		c.add(event, n)
	}
}

// require is for the time when all histories have ended.
func (c *tally) require(t *testing.T, events ...string) {
	t.Helper()
	for _, event := range events {
		if c.counts[event] == 0 {
			t.Errorf("there were no %s", event)
		}
	}
}
