package forward_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// growing is a node whose streams end where its counter is.
type growing struct {
	fakeNode
	tail atomic.Uint64
	plan func(ctx context.Context, q *forward.Query) // nil, or called for each query that arrives
	late bool                                        // answer even after the context has ended
}

func (n *growing) PlanHere(ctx context.Context, _ uint32, q *forward.Query) (stream.Plan, error) {
	tail := n.tail.Load()
	if n.plan != nil {
		n.plan(ctx, q)
	}
	if n.late {
		return stream.Plan{Info: stream.Info{Name: q.Name, Tail: tail}}, nil
	}
	return stream.Plan{Info: stream.Info{Name: q.Name, Tail: tail}}, ctx.Err()
}

// asking is a group that a growing node leads, as another node asks for it.
func asking(n *growing) (*forward.Remote, *forward.Plans) {
	n.groups = map[uint32]*fakeLocal{theGroup: newLocal("b", true)}
	plans := forward.NewPlans(&fakeCalls{answer: to(forward.NewServer(n))})
	return forward.NewRemote(theGroup, func(uint32) []string { return []string{"b"} }, plans), plans
}

// TestEqualQueriesShareTheNextCall asks 500 times the same, and once something else, while a call
// is under way.
func TestEqualQueriesShareTheNextCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var arrived atomic.Int64
		n := &growing{plan: func(context.Context, *forward.Query) {
			arrived.Add(1)
			time.Sleep(time.Millisecond)
		}}
		r, plans := asking(n)
		ask := func(name stream.Name) {
			if plan, err := r.Plan(t.Context(), &forward.Query{Name: name, Max: 9}); err != nil || plan.Info.Name != name {
				t.Errorf("%s: %+v, %v", name, plan, err)
			}
		}
		go ask("v1/first")
		synctest.Wait()
		for range 500 {
			go ask("v1/a")
		}
		ask("v1/b")
		synctest.Wait()
		if s := plans.Stats(); s != (forward.PlanStats{Queries: 502, Calls: 2}) || arrived.Load() != 3 {
			t.Errorf("%+v, and %d queries arrived", s, arrived.Load())
		}
	})
}

// TestNoQueryGetsAnEarlierView has a stream grow under many readers: each sees at least what was
// there when it began to ask.
func TestNoQueryGetsAnEarlierView(t *testing.T) {
	n := &growing{}
	r, plans := asking(n)
	var readers sync.WaitGroup
	for range 16 {
		readers.Go(func() {
			for range 500 {
				least := n.tail.Add(1)
				if plan, err := r.Plan(t.Context(), &forward.Query{Name: name}); err != nil || plan.Info.Tail < least {
					t.Errorf("the tail is %d after %d, %v", plan.Info.Tail, least, err)
				}
			}
		})
	}
	readers.Wait()
	if s := plans.Stats(); s.Calls >= s.Queries {
		t.Errorf("nothing was shared: %+v", s)
	}
}

// TestWhoWaitedLongerSharesTheLastCall has readers come one after the other who have waited since
// before the first call, and then one who has not.
func TestWhoWaitedLongerSharesTheLastCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &growing{}
		r, plans := asking(n)
		since := time.Now()
		time.Sleep(time.Millisecond)
		for want := range uint64(2) {
			for range 10 {
				plan, err := r.Plan(t.Context(), &forward.Query{Name: name, Max: 9, Since: since})
				if err != nil || plan.Info.Tail != want {
					t.Fatalf("the tail is %d instead of %d, %v", plan.Info.Tail, want, err)
				}
			}
			n.tail.Add(1)
			since = time.Now()
			time.Sleep(time.Millisecond)
		}
		if s := plans.Stats(); s != (forward.PlanStats{Queries: 20, Calls: 2}) {
			t.Errorf("%+v", s)
		}
	})
}

// TestAFailureIsNotSharedAgain asks a node that does not answer at first.
func TestAFailureIsNotSharedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		since, failures := time.Now(), 2
		time.Sleep(time.Millisecond)
		n := &growing{}
		n.groups = map[uint32]*fakeLocal{theGroup: newLocal("b", true)}
		answer := to(forward.NewServer(n))
		r := forward.NewRemote(theGroup, func(uint32) []string { return []string{"b"} }, forward.NewPlans(&fakeCalls{
			answer: func(ctx context.Context, m message) ([]byte, error) {
				if m.method == rpc.Plan && failures > 0 {
					failures--
					return nil, errors.New("cut off")
				}
				return answer(ctx, m)
			},
		}))
		if _, err := r.Plan(t.Context(), &forward.Query{Name: name, Since: since}); err != nil {
			t.Error(err)
		}
	})
}

// TestReadersShareTheWaitForAnElection asks 100 times for a stream whose group has no leader,
// together with another one.
func TestReadersShareTheWaitForAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &growing{plan: func(ctx context.Context, q *forward.Query) {
			if q.Name == "v1/slow" {
				select {
				case <-time.After(5 * time.Second):
				case <-ctx.Done():
				}
			}
		}}
		r, plans := asking(n)
		var readers sync.WaitGroup
		for i := range 101 {
			readers.Go(func() {
				q := forward.Query{Name: "v1/slow"}
				if i == 0 {
					q.Name = "v1/a"
				}
				if _, err := r.Plan(t.Context(), &q); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		if s := plans.Stats(); s.Calls > 3 {
			t.Errorf("%+v", s)
		}
	})
}

// TestASlowQueryDelaysNobody asks for a stream of a group that waits for its election, together
// with others.
func TestASlowQueryDelaysNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const election = 5 * time.Second
		n := &growing{plan: func(ctx context.Context, q *forward.Query) {
			if q.Name == "v1/slow" {
				select {
				case <-time.After(election):
				case <-ctx.Done():
				}
			}
		}}
		r, _ := asking(n)
		began := time.Now()
		var readers sync.WaitGroup
		for name, most := range map[stream.Name]time.Duration{"v1/slow": 2 * election, "v1/a": election / 10, "v1/b": election / 10} {
			readers.Go(func() {
				if _, err := r.Plan(t.Context(), &forward.Query{Name: name}); err != nil || time.Since(began) > most {
					t.Errorf("%s: after %v: %v", name, time.Since(began), err)
				}
			})
		}
		readers.Wait()
	})
}

// TestLateAnswersCount has a busy node answer after the time that queries wait for each other. To
// ask it again would keep it busy.
func TestLateAnswersCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &growing{late: true, plan: func(context.Context, *forward.Query) { time.Sleep(time.Second) }}
		r, plans := asking(n)
		for _, name := range []stream.Name{"v1/a", "v1/b", "v1/c"} {
			go func() { _, _ = r.Plan(t.Context(), &forward.Query{Name: name}) }()
		}
		time.Sleep(time.Minute)
		if s := plans.Stats(); s.Calls >= s.Queries {
			t.Errorf("queries were asked again: %+v", s)
		}
	})
}
