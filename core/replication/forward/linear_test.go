package forward_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// history is one producer's appends of a byte each, and what readers see of them.
// The stream is a register that only grows: a read must not show less than was
// acknowledged or visible on any node before it began, nor more than was begun before it ended.
type history struct {
	*cluster
	rng *rand.Rand

	acknowledged, begun atomic.Uint64
	reads               atomic.Uint64
}

// Links fail at random, in one direction or in both, and leaderships move, while
// one client writes and others read, all on any node. Goroutines make runs of a
// seed differ a little, so a failure logs its history.
func TestConfirmedReadsAreLinearizable(t *testing.T) {
	for seed := range testtier.Seeds(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { linearizable(t, seed) })
		})
	}
}

func linearizable(t *testing.T, seed uint64) {
	h := &history{cluster: newCluster(t, seed, 20*time.Millisecond), rng: rand.New(rand.NewPCG(seed, 1))}
	h.leader().mustPropose(t, creation())
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	clients.Go(func() { h.write(ctx, rand.New(rand.NewPCG(seed, 2))) })
	for _, host := range h.hosts {
		if seed%2 == 1 {
			host.beforeApply.Store(h.rng.Int64N(int64(60 * time.Millisecond)))
			host.afterApply.Store(h.rng.Int64N(int64(60 * time.Millisecond)))
		}
		clients.Go(func() { h.read(ctx, host) })
	}
	for range 12 {
		h.disturb()
		time.Sleep(time.Duration(h.rng.Int64N(int64(4 * time.Second))))
	}
	h.net.Heal()
	time.Sleep(10 * time.Second)
	stop()
	clients.Wait()
	h.check()
	h.close()
}

// disturb does one thing to the network or the leadership.
func (h *history) disturb() {
	one, two := h.hosts[h.rng.IntN(3)], h.hosts[h.rng.IntN(3)]
	what := h.rng.IntN(7)
	h.t.Logf("%v: %d on %s and %s", time.Now().Format("05.000"), what, one.id, two.id)
	switch what {
	case 0:
		h.net.Isolate(one.id)
	case 1:
		h.net.Cut(func(from, _ string) bool { return from == one.id })
	case 2:
		h.net.Cut(func(_, to string) bool { return to == one.id })
	case 3:
		h.net.Cut(func(from, to string) bool { return from == one.id && to == two.id })
	case 4:
		h.transfer(one, two)
	case 5: // the leader hears neither of the vote nor of the new leader
		one = h.leader()
		go h.transfer(one, two)
		time.Sleep(time.Duration(h.rng.Int64N(int64(40 * time.Millisecond))))
		h.net.Cut(func(_, to string) bool { return to == one.id })
	default:
		h.net.Heal()
	}
}

// transfer is refused where from does not lead.
func (h *history) transfer(from, to *host) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = from.local.Transfer(ctx, to.id)
}

// write repeats each append until it is acknowledged, on any node. Now and then it rests
// until logs have come to their end everywhere.
func (h *history) write(ctx context.Context, rng *rand.Rand) {
	for i := 0; ctx.Err() == nil; {
		h.begun.Store(uint64(i) + 1)
		attempt, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		err := h.hosts[rng.IntN(3)].propose(attempt, numbered(i))
		cancel()
		if err == nil {
			i++
			h.acknowledged.Store(uint64(i))
		}
		rest := 20 * time.Millisecond
		if rng.IntN(20) == 0 {
			rest = time.Second
		}
		time.Sleep(time.Duration(rng.Int64N(int64(rest))))
	}
}

func (h *history) read(ctx context.Context, at *host) {
	for ctx.Err() == nil {
		before := h.acknowledged.Load()
		for _, other := range h.hosts { // live readers get an entry as soon as a replica applies it
			before = max(before, other.tail())
		}
		attempt, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		err := at.engine.Confirm(attempt)
		cancel()
		switch tail := at.tail(); {
		case errors.Is(err, group.ErrNoLeader):
		case err != nil:
			h.t.Errorf("Confirm on %s: %v", at.id, err)
		case tail < before || tail > h.begun.Load():
			h.t.Errorf("%v: %s shows %d of %d acknowledged or visible", time.Now().Format("05.000"), at.id, tail, before)
		default:
			h.reads.Add(1)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// check compares the end with what was written, and that the run proves anything.
func (h *history) check() {
	var want strings.Builder
	for i := range h.acknowledged.Load() {
		fmt.Fprint(&want, i%10)
	}
	for _, host := range h.hosts {
		if err := host.engine.Confirm(h.t.Context()); err != nil {
			h.t.Errorf("Confirm on %s: %v", host.id, err)
		}
		if got := host.content(); got != want.String() {
			h.t.Errorf("%s has %q, want %q", host.id, got, want.String())
		}
	}
	if h.acknowledged.Load() < 50 || h.reads.Load() < 200 {
		h.t.Errorf("%d appends and %d reads prove little", h.acknowledged.Load(), h.reads.Load())
	}
}

func (h *host) content() string {
	var content []byte
	h.local.Replica().View(func(m *stream.Machine) {
		if plan, err := m.ReadPlan(name, 1, 0, 1<<20); err == nil {
			for _, span := range plan.Spans {
				for _, part := range span.Hot {
					content = append(content, part...)
				}
			}
		}
	})
	return string(content)
}

// An entry is visible on some node before the leader has finished applying it. A client that
// continues from its offset on another node must find it there.
func TestAReadIncludesWhatAnotherNodeHasShown(t *testing.T) {
	const pause = 300 * time.Millisecond
	for what, slowDown := range map[string]func(leader, fast, slow *host) (first, second *host){
		"the leader, then a follower": func(leader, _, slow *host) (_, _ *host) {
			leader.afterApply.Store(int64(pause))
			return leader, slow
		},
		"a follower, then the leader": func(leader, fast, _ *host) (_, _ *host) {
			leader.beforeApply.Store(int64(pause))
			return fast, leader
		},
		"a follower, then the other one": func(leader, fast, slow *host) (_, _ *host) {
			leader.beforeApply.Store(int64(pause))
			return fast, slow
		},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, time.Millisecond)
				defer c.close()
				leader, followers := c.leader(), c.followers()
				leader.mustPropose(t, creation())
				time.Sleep(time.Second)
				followers[1].beforeApply.Store(int64(pause))
				first, second := slowDown(leader, followers[0], followers[1])
				appended := make(chan error, 1)
				go func() { appended <- leader.propose(t.Context(), addition("x")) }()
				time.Sleep(pause / 10)
				leader.notices.Committed(0)
				time.Sleep(pause / 10)
				if first.tail() != 1 || len(appended) > 0 {
					t.Fatal("the append is not visible before its acknowledgement")
				}
				if err := second.engine.Confirm(t.Context()); err != nil || second.tail() != 1 {
					t.Errorf("the second read has tail %d, want 1: %v", second.tail(), err)
				}
				if err := <-appended; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// Reads without a deadline do not wait for a stalled state machine forever.
func TestALeaderThatCannotApplyRefusesReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, time.Millisecond)
		defer c.close()
		leader := c.leader()
		leader.beforeApply.Store(int64(time.Minute))
		created := make(chan error)
		go func() { created <- leader.propose(t.Context(), creation()) }()
		time.Sleep(time.Second)
		began := time.Now()
		if leader.engine.Current(t.Context()) == nil || time.Since(began) != 250*time.Millisecond {
			t.Errorf("a read below the tail went on after %v, want a refusal after 250 ms", time.Since(began))
		}
		if err := leader.engine.Confirm(t.Context()); !errors.Is(err, group.ErrNoLeader) {
			t.Errorf("Confirm: %v, want ErrNoLeader", err)
		}
		<-created
	})
}
