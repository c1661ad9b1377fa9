package group_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

const (
	commitTime = 200 * time.Microsecond
	memberTick = 5 * time.Millisecond
)

// ticked is the batcher of a member's group, in virtual time. The member is short of CPU at first.
type ticked struct {
	*group.Batcher
	t   *testing.T
	log entryLog

	ample atomic.Bool // the node has CPU time to spare
}

func withTicks(t *testing.T, test func(*testing.T, *ticked)) {
	synctest.Test(t, func(t *testing.T) {
		b := &ticked{t: t}
		b.Batcher = group.NewBatcher(func(entry []byte) ([]stream.Result, error) {
			time.Sleep(commitTime)
			return b.log.submit(entry)
		})
		b.Tick(group.NewTicker(func(until time.Time) { time.Sleep(time.Until(until)) }, func() bool { return !b.ample.Load() }))
		defer time.Sleep(2 * time.Second) // for the last tick and the check for a stall
		defer b.Close()
		test(t, b)
	})
}

func appendTo(name string, size int) *stream.Command {
	return &stream.Command{Op: stream.OpAppend, Name: stream.Name(name), Data: make([]byte, size)}
}

func (b *ticked) latency(c *stream.Command) time.Duration {
	began := time.Now()
	if _, err := b.Propose(b.t.Context(), c); err != nil {
		b.t.Error(err)
	}
	return time.Since(began)
}

func (b *ticked) entries() int {
	b.log.mu.Lock()
	defer b.log.mu.Unlock()
	return len(b.log.entries)
}

// tokens runs writers that each append every 20 to 30 ms, and returns the latencies.
func (b *ticked) tokens(writers int, length time.Duration) (latencies []time.Duration) {
	var all sync.WaitGroup
	var mu sync.Mutex
	end := time.Now().Add(length)
	for w := range writers {
		all.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(w)))
			for due := time.Now().Add(time.Duration(random.Int64N(25e6))); due.Before(end); due = due.Add(time.Duration(20e6 + random.Int64N(10e6))) {
				time.Sleep(time.Until(due))
				took := b.latency(appendTo(fmt.Sprint("tokens/", w), 50))
				mu.Lock()
				latencies = append(latencies, took)
				mu.Unlock()
			}
		})
	}
	all.Wait()
	return latencies
}

// justTicked makes the node busy, and returns right after a tick's entry.
func (b *ticked) justTicked() {
	b.tokens(25, time.Second)
	b.latency(appendTo("last/1", 1))
}

func TestABusyNodeFormsAnEntryForEachTick(t *testing.T) {
	withTicks(t, func(t *testing.T, b *ticked) {
		b.tokens(25, time.Second)
		before := b.entries()
		latencies := b.tokens(25, 2*time.Second)
		if entries, ticks := b.entries()-before, int(2*time.Second/memberTick); entries > ticks+2 {
			t.Errorf("%d entries for %d appends in %d ticks", entries, len(latencies), ticks)
		}
		if slowest := slices.Max(latencies); slowest > memberTick+commitTime {
			t.Errorf("an append took %v", slowest)
		}
	})
}

func TestAQuietNodeWaitsForNothing(t *testing.T) {
	withTicks(t, func(t *testing.T, b *ticked) {
		if slowest := slices.Max(b.tokens(4, 5*time.Second)); slowest > 2*commitTime {
			t.Errorf("an append took %v", slowest)
		}
		b.tokens(25, time.Second)
		time.Sleep(time.Second / 4) // longer than a sample may take
		if slowest := slices.Max(b.tokens(4, 5*time.Second)); slowest > 2*commitTime {
			t.Errorf("after a busy time, an append took %v", slowest)
		}
	})
}

func TestANodeWithSpareCPUWaitsOnlyInHeavyTraffic(t *testing.T) {
	withTicks(t, func(t *testing.T, b *ticked) {
		b.ample.Store(true)
		for _, step := range []struct {
			rate  int
			waits bool
		}{{680, false}, {1320, true}, {680, false}} {
			b.tokens(step.rate/40, 3*time.Second)
			if slowest := slices.Max(b.tokens(step.rate/40, time.Second)); slowest > 2*commitTime != step.waits {
				t.Errorf("at %d appends a second, the slowest took %v", step.rate, slowest)
			}
		}
	})
}

func TestWhatWaitsForATick(t *testing.T) {
	for name, c := range map[string]struct {
		command *stream.Command
		want    time.Duration
	}{
		"a token":         {appendTo("new/1", 50), memberTick},
		"a closed loop":   {appendTo("last/1", 50), commitTime},
		"a large append":  {appendTo("new/1", 32<<10), commitTime},
		"another command": {numbered("new", 1), commitTime},
	} {
		withTicks(t, func(t *testing.T, b *ticked) {
			b.justTicked()
			if took := b.latency(c.command); took != c.want {
				t.Errorf("%s took %v, want %v", name, took, c.want)
			}
		})
	}
}

func TestClosedLoopsOverManyStreamsKeepTheirRate(t *testing.T) {
	const length, roundTrip = 40 * time.Second, 2 * time.Millisecond
	for _, c := range []struct {
		writers int
		ample   bool
	}{{1, false}, {3, false}, {3, true}} {
		withTicks(t, func(t *testing.T, b *ticked) {
			writers := c.writers
			b.ample.Store(c.ample)
			var all sync.WaitGroup
			for w := range writers {
				all.Go(func() {
					n := 0
					for end := time.Now().Add(length); time.Now().Before(end); n++ {
						b.latency(appendTo(fmt.Sprint(w, "/", n), 1))
						time.Sleep(roundTrip)
					}
					if free := int(length / (commitTime + roundTrip)); n < free*9/10 {
						t.Errorf("one of %d writers made %d appends of %d", writers, n, free)
					}
				})
			}
			all.Wait()
		})
	}
}

// An import reads a page from its source, and then appends each row to a stream of its own.
func TestClosedLoopsThatPauseKeepTheirRate(t *testing.T) {
	const pages, writers, rows = 10, 8, 125
	const read, roundTrip = 200 * time.Millisecond, time.Millisecond
	withTicks(t, func(t *testing.T, b *ticked) {
		began := time.Now()
		for page := range pages {
			time.Sleep(read)
			var all sync.WaitGroup
			for w := range writers {
				all.Go(func() {
					for row := range rows {
						b.latency(appendTo(fmt.Sprint(page, "/", w, "/", row), 1))
						time.Sleep(roundTrip)
					}
				})
			}
			all.Wait()
		}
		if took, free := time.Since(began), pages*(read+rows*(commitTime+roundTrip)); took > free*5/4 {
			t.Errorf("the import took %v, and takes %v without ticks", took, free)
		}
	})
}

func TestCommandsThatWaitForATickAreNeverLeftOrOvertaken(t *testing.T) {
	cause := errors.New("aborted")
	for name, c := range map[string]struct {
		then    func(*ticked)
		err     error
		entries []string
	}{
		"barrier": {func(b *ticked) { b.latency(numbered("barrier", 1)) }, nil, []string{"held/1", "barrier/1"}},
		"close":   {func(b *ticked) { b.Close() }, nil, []string{"held/1"}},
		"abort":   {func(b *ticked) { b.Abort(cause) }, cause, nil},
	} {
		withTicks(t, func(t *testing.T, b *ticked) {
			b.justTicked()
			before, began, outcome := b.entries(), time.Now(), make(chan error)
			go func() {
				_, err := b.Propose(t.Context(), appendTo("held/1", 1))
				outcome <- err
			}()
			if synctest.Wait(); !b.Held() {
				t.Fatalf("%s: nothing is held", name)
			}
			c.then(b)
			if err := <-outcome; err != c.err || time.Since(began) > commitTime || b.Held() {
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
			time.Sleep(2 * memberTick)
			b.Close()
			if got := slices.Concat(b.log.entries[before:]...); !slices.Equal(got, c.entries) {
				t.Errorf("%s: the log has %q, want %q", name, got, c.entries)
			}
		})
	}
}

func TestAMemberWaitsForTheJournalOnlyWhileItIsShortOfCPU(t *testing.T) {
	for name, c := range map[string]struct {
		ticker *group.Ticker
		want   bool
	}{
		"standalone":   {nil, true},
		"spare CPU":    {group.NewTicker(nil, func() bool { return false }), false},
		"short of CPU": {group.NewTicker(nil, func() bool { return true }), true},
	} {
		var waited atomic.Bool
		b := group.NewBatcher(func([]byte) ([]stream.Result, error) { return make([]stream.Result, 1), nil })
		b.Tick(c.ticker)
		b.Pace(func() { waited.Store(true) })
		if _, err := b.Propose(t.Context(), &stream.Command{Op: stream.OpCreate, Name: "v1/s"}); err != nil || waited.Load() != c.want {
			t.Errorf("%s: waited for the journal: %v, error %v, want %v", name, waited.Load(), err, c.want)
		}
	}
}
