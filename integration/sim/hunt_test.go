package sim

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A ground is a simulation in which a hunt looks for failures. Its test has the flags -sim.seed and
// -sim.seeds.
type ground struct {
	name  string
	pkg   string
	args  []string
	seeds uint64 // seeds per trial
	share int    // share of the time, relative to the other grounds
	// slow says that a trial takes too long to run it with each suspect, so the suspects are
	// bisected.
	slow bool
	// racy says that a failure rarely survives a change of the schedule, so most trials have a
	// single mutant.
	racy bool

	// Guarded by the hunt's mutex.
	begun   uint64 // trials
	spent   time.Duration
	reached []string // the mutants whose code has run in any trial
}

// A trial is one run of a ground, from a seed on.
type trial struct {
	*ground
	seed uint64
}

func (t trial) String() string { return fmt.Sprintf("seed %d of %s", t.seed, t.name) }

// An outcome is how a trial has ended with some mutants.
type outcome struct {
	symptom string   // empty if it has passed
	report  string   // the failure, and the command that repeats it
	reached []string // the mutants whose code has run, in that order
}

// A hunt runs new trials with all mutants that are not caught yet. A mutant is caught if a trial
// that has failed has the same symptom with that mutant alone, and passes without any. The hunt
// knows only the mutants' names, so it favours none.
type hunt struct {
	attempt func(ctx context.Context, t trial, active []string) outcome // called concurrently
	grounds []*ground
	log     io.Writer
	first   uint64 // seed

	mu           sync.Mutex
	began        time.Time
	active       []string          // replaced, never modified
	tried        int               // trials
	caught       map[string]string // what caught each mutant, and when
	broken       []trial           // fail without a mutant
	unattributed int
}

// run returns when all mutants are caught, or ctx has ended.
func (h *hunt) run(ctx context.Context, workers int) {
	h.began, h.caught = time.Now(), make(map[string]string)
	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for ctx.Err() == nil && len(h.uncaught()) > 0 {
				h.explore(ctx, h.nextTrial())
			}
		})
	}
	all.Wait()
}

// nextTrial returns one of the ground that is furthest behind its share.
func (h *hunt) nextTrial() trial {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := slices.MinFunc(h.grounds, func(a, b *ground) int {
		return cmp.Compare(a.spent/time.Duration(a.share), b.spent/time.Duration(b.share))
	})
	h.tried++
	g.begun++
	return trial{g, h.first + (g.begun-1)*g.seeds}
}

func (h *hunt) uncaught() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.active
}

// few is how many suspects need no bisection.
const few = 3

// mutantsOf returns the uncaught mutants that a trial runs with.
func (h *hunt) mutantsOf(t trial) []string {
	const withAll = 11 // one trial in so many finds out which mutants a racy ground reaches
	h.mu.Lock()
	defer h.mu.Unlock()
	if t.slow && len(h.active) > few {
		// A racy ground's mutants change every schedule, which defeats bisection.
		return slices.DeleteFunc(slices.Clone(h.active), func(name string) bool {
			return slices.ContainsFunc(h.grounds, func(g *ground) bool { return g.racy && slices.Contains(g.reached, name) })
		})
	}
	open := slices.DeleteFunc(slices.Clone(t.reached), func(name string) bool { return !slices.Contains(h.active, name) })
	if !t.racy || len(open) == 0 || t.seed%withAll == 0 {
		return h.active
	}
	return []string{pick(seeded(t.seed, "mutant"), open...)}
}

// explore runs a trial again after each catch, because one mutant's failure may have hidden
// another's.
func (h *hunt) explore(ctx context.Context, t trial) {
	known := map[string]outcome{} // a trial replays, so it runs once with each set of mutants
	with := func(active ...string) outcome {
		key := strings.Join(active, " ")
		if _, ok := known[key]; !ok && ctx.Err() == nil {
			began := time.Now()
			known[key] = h.attempt(ctx, t, active)
			h.mu.Lock()
			t.spent += time.Since(began)
			t.reached = slices.Compact(slices.Sorted(slices.Values(slices.Concat(t.reached, known[key].reached))))
			h.mu.Unlock()
		}
		if ctx.Err() != nil { // a process that is killed fails too
			return outcome{}
		}
		return known[key]
	}
	for len(h.uncaught()) > 0 {
		failure := with(h.mutantsOf(t)...)
		if failure.symptom == "" {
			return
		}
		if control := with(); control.symptom != "" {
			h.recordBroken(t, control)
			return
		}
		culprit := t.attribute(failure, with)
		if culprit == "" {
			h.recordUnattributed(t, failure)
			return
		}
		h.recordCatch(t, culprit, with(culprit))
	}
}

// attribute returns a mutant that causes the symptom of a failure by itself, or "". with runs the
// trial.
func (g *ground) attribute(failure outcome, with func(active ...string) outcome) string {
	// Code that runs in every seed is reached early, so the mutants that were reached last are the
	// likeliest.
	for g.slow && len(failure.reached) > few {
		middle := len(failure.reached) / 2
		early, late := failure.reached[:middle], failure.reached[middle:]
		failure = with(late...)
		if failure.symptom == "" {
			failure = with(early...)
		}
		if failure.symptom == "" {
			return ""
		}
	}
	for _, name := range slices.Backward(failure.reached) {
		if with(name).symptom == failure.symptom {
			return name
		}
	}
	return ""
}

func (h *hunt) recordBroken(t trial, o outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.broken = append(h.broken, t)
	fmt.Fprintf(h.log, "%v fails without a mutant:\n%s\n", t, o.report)
}

func (h *hunt) recordUnattributed(t trial, o outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unattributed++
	fmt.Fprintf(h.log, "%v fails, and no mutant alone has shown the symptom:\n%s\n", t, o.report)
}

func (h *hunt) recordCatch(t trial, name string, o outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.caught[name] = cmp.Or(h.caught[name], fmt.Sprintf("%v after %s", t, h.progress()))
	h.active = slices.DeleteFunc(slices.Clone(h.active), func(other string) bool { return other == name })
	fmt.Fprintf(h.log, "%v fails with %s alone:\n%s\n", t, name, o.report)
}

// progress must be called with the lock, or after run.
func (h *hunt) progress() string {
	return fmt.Sprintf("%d trials (%v)", h.tried, time.Since(h.began).Round(time.Second))
}

func TestAHuntCatchesOnlyWhatFailsAlone(t *testing.T) {
	type attempt struct {
		seed   uint64 // counted from the first
		active []string
	}
	has := func(a attempt, name string) bool { return slices.Contains(a.active, name) }
	for name, c := range map[string]struct {
		fails                func(attempt) bool
		differs              string // the mutant that has another symptom when it is alone
		caught               string
		broken, unattributed int
	}{
		"no failure":  {fails: func(attempt) bool { return false }},
		"all at once": {fails: func(a attempt) bool { return len(a.active) > 0 }, caught: "a b c d e"},
		"one hides another": {
			fails: func(a attempt) bool { return a.seed == 3 && (has(a, "a") || has(a, "e")) }, caught: "a e",
		},
		"a frequent and a rare one": {
			fails: func(a attempt) bool { return has(a, "b") || a.seed == 20 && has(a, "d") }, caught: "b d",
		},
		"another symptom alone": {
			fails: func(a attempt) bool { return a.seed == 3 && has(a, "d") }, differs: "d", unattributed: 1,
		},
		"only two together": {
			fails: func(a attempt) bool { return a.seed == 3 && has(a, "c") && has(a, "d") }, unattributed: 1,
		},
		"a failure without a mutant": {
			fails: func(a attempt) bool { return a.seed == 3 || a.seed == 9 && has(a, "c") }, caught: "c", broken: 1,
		},
		"the time ends before the control": {
			fails: func(a attempt) bool {
				if len(a.active) == 0 {
					time.Sleep(time.Hour)
				}
				return a.seed == 3 && has(a, "c")
			},
			unattributed: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const first = 1000
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				var attempts sync.Map
				h := &hunt{grounds: []*ground{{seeds: 1, share: 1}}, log: io.Discard, first: first, active: strings.Fields("a b c d e")}
				h.attempt = func(ctx context.Context, tr trial, active []string) outcome {
					time.Sleep(7 * time.Second)
					_, repeated := attempts.Swap(fmt.Sprint(tr, active), true)
					if repeated {
						t.Errorf("%v runs again with %v", tr, active)
					}
					if !c.fails(attempt{tr.seed - first, active}) && ctx.Err() == nil {
						return outcome{reached: active}
					}
					return outcome{symptom: fmt.Sprint(slices.Equal(active, []string{c.differs})), reached: active}
				}
				h.run(ctx, 2)
				caught := strings.Join(slices.Sorted(maps.Keys(h.caught)), " ")
				if caught != c.caught || len(h.broken) != c.broken || h.unattributed != c.unattributed {
					t.Errorf("caught %q, broken %v, unattributed %d; want %q, %d, %d",
						caught, h.broken, h.unattributed, c.caught, c.broken, c.unattributed)
				}
				if early, all := ctx.Err() == nil, len(h.active) == 0; early != all {
					t.Errorf("ended early: %v; uncaught: %v", early, h.active)
				}
			})
		})
	}
}

func TestGroundsGetTheirSharesOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 400*time.Second-1)
		defer cancel()
		slow, quick := &ground{seeds: 10, share: 3}, &ground{seeds: 1, share: 1}
		h := &hunt{grounds: []*ground{slow, quick}, active: []string{"a"}, attempt: func(_ context.Context, tr trial, _ []string) outcome {
			time.Sleep(time.Duration(tr.seeds) * time.Second)
			return outcome{}
		}}
		h.run(ctx, 1)
		if slow.begun != 30 || quick.begun != 100 {
			t.Errorf("the grounds had %d and %d trials", slow.begun, quick.begun)
		}
	})
}

func TestASlowGroundBisectsItsSuspects(t *testing.T) {
	all := strings.Split("abcdefghijklmnopqrstuvwx", "")
	for _, culprit := range all {
		runs := 0
		got := (&ground{slow: true}).attribute(outcome{symptom: "lost", reached: all}, func(active ...string) outcome {
			runs++
			if slices.Contains(active, culprit) {
				return outcome{symptom: "lost", reached: active}
			}
			return outcome{reached: active}
		})
		if got != culprit || runs > 9 {
			t.Errorf("blamed %q for %q, after %d runs", got, culprit, runs)
		}
	}
}

func TestARacyGroundTriesMutantsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		h := &hunt{grounds: []*ground{{seeds: 1, share: 1, racy: true}}, log: io.Discard, active: []string{"a", "b", "c"}}
		h.attempt = func(_ context.Context, _ trial, active []string) outcome {
			time.Sleep(time.Second)
			if slices.Equal(active, []string{"b"}) {
				return outcome{symptom: "lost", reached: active}
			}
			return outcome{reached: active}
		}
		h.run(ctx, 1)
		if !slices.Equal(h.active, []string{"a", "c"}) {
			t.Errorf("uncaught: %v", h.active)
		}
	})
}
