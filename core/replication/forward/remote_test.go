package forward_test

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/ask"
	"ursula/core/base/rpc"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// remote is a group that nodes b and c have, of which b leads, as node a asks for it.
func remote() (r *forward.Remote, b, c *fakeLocal, calls *fakeCalls) {
	b, c = newLocal("b", true), newLocal("b", false)
	servers := map[string]func(context.Context, message) ([]byte, error){}
	for id, l := range map[string]*fakeLocal{"b": b, "c": c} {
		servers[id] = to(forward.NewServer(&fakeNode{groups: map[uint32]*fakeLocal{theGroup: l}}))
	}
	calls = &fakeCalls{answer: func(ctx context.Context, m message) ([]byte, error) { return servers[m.peer](ctx, m) }}
	return forward.NewRemote(theGroup, func(uint32) []string { return []string{"c", "b"} }, forward.NewPlans(calls)), b, c, calls
}

// Once it is known who leads, everything takes one call.
func TestARemoteGroupIsOneCallAway(t *testing.T) {
	r, b, _, calls := remote()
	for range 3 {
		if _, err := r.Propose(t.Context(), addition("x")); err != nil {
			t.Fatal(err)
		}
	}
	others := func() int {
		return len(slices.DeleteFunc(calls.messages(), func(m message) bool { return m.method == rpc.Leader }))
	}
	if n := others(); n != 3 || len(b.seen()) != 3 {
		t.Errorf("%d calls for %d proposals", n, len(b.seen()))
	}
	plan, err := r.Plan(t.Context(), &forward.Query{Name: name, Max: 3, From: stream.Offset{Position: 4}})
	if err != nil || plan.To != 7 || !bytes.Equal(plan.Spans[0].Hot[0], make([]byte, 3)) {
		t.Errorf("plan %+v, %v", plan, err)
	}
	if _, err := r.Plan(t.Context(), &forward.Query{Name: "v1/other"}); !errors.Is(err, stream.ErrNotFound) {
		t.Errorf("another stream: %v", err)
	}
	listed, err := r.List(t.Context(), forward.List{Prefix: "key", Metadata: true})
	if want := []forward.Entry{{Key: "key", Value: []byte{0, 255}, Version: 7}}; err != nil || !reflect.DeepEqual(listed.Metadata, want) {
		t.Errorf("listed %+v, %v", listed, err)
	}
	if n := others(); n != 6 {
		t.Errorf("%d calls, want 6", n)
	}
}

// A leadership is handed over while a node without a replica has a command on its way. The command
// reaches the new leader as soon as there is one, although the old one hears of nothing.
func TestARemoteGroupHandsItsLeadershipOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b, c, _ := remote()
		if _, err := r.Propose(t.Context(), addition("x")); err != nil {
			t.Fatal(err)
		}
		b.propose = func(context.Context, *stream.Command) (stream.Result, error) {
			b.elect("", false)
			c.elect("", false)
			time.AfterFunc(20*time.Millisecond, func() { c.elect("c", true) })
			return stream.Result{}, group.ErrNoLeader
		}
		began := time.Now()
		if _, err := r.Propose(t.Context(), addition("x")); err != nil || len(c.seen()) != 1 {
			t.Errorf("%v after %d proposals to the new leader", err, len(c.seen()))
		}
		if took := time.Since(began); took != 20*time.Millisecond {
			t.Errorf("it took %v", took)
		}
	})
}

// A new leader is found, also when the old one is gone; what may have happened is not repeated.
func TestARemoteGroupChangesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b, c, calls := remote()
		if _, err := r.Propose(t.Context(), addition("x")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // all replicas were asked who leads, and one answer is enough
		answer := calls.answer
		calls.answer = func(ctx context.Context, m message) ([]byte, error) {
			if m.peer == "b" {
				return nil, rpc.ErrUnreachable
			}
			return answer(ctx, m)
		}
		b.elect("c", false)
		c.elect("c", true)
		if leader, err := r.Leader(t.Context()); leader != "c" {
			t.Errorf("node %q leads, %v", leader, err)
		}
		if _, err := r.Propose(t.Context(), addition("x")); err != nil || len(c.seen()) != 1 {
			t.Errorf("%v after %d proposals", err, len(c.seen()))
		}
		synctest.Wait()
		calls.answer = func(context.Context, message) ([]byte, error) { return nil, errors.New("connection broke") }
		before := len(calls.messages())
		if _, err := r.Propose(t.Context(), addition("x")); !errors.Is(err, group.ErrUnknownOutcome) || len(calls.messages()) != before+1 {
			t.Errorf("%v after %d calls", err, len(calls.messages())-before)
		}
		if _, err := r.Plan(t.Context(), &forward.Query{Name: name}); !errors.Is(err, group.ErrNoLeader) {
			t.Errorf("with nobody there: %v", err)
		}
	})
}

// TestReadersLookForALeaderTogether has many readers wait for an election. They ask for the new
// leader together, and keep asking only until one of them knows it.
func TestReadersLookForALeaderTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, b, c, calls := remote()
		b.elect("", false)
		c.elect("", false)
		answer := calls.answer
		calls.answer = func(ctx context.Context, m message) ([]byte, error) {
			time.Sleep(time.Millisecond)
			return answer(ctx, m)
		}
		var readers sync.WaitGroup
		for range 200 {
			readers.Go(func() {
				if _, err := r.Plan(t.Context(), &forward.Query{Name: name}); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		c.elect("c", true)
		readers.Wait()
		if n := len(calls.messages()); n > 50 { // each by itself would make 2000
			t.Errorf("%d calls for an election of 100 ms", n)
		}
	})
}

// A follower's refusal counts only if it is linearizable: the leader may hold a deleted stream for
// a read in progress.
func TestAFollowerAnswersForALateLeader(t *testing.T) {
	const late = 3 * time.Second
	for what, test := range map[string]struct {
		query forward.Query
		err   error
		took  time.Duration
	}{
		"a read":                         {forward.Query{Name: name, Max: 3}, nil, ask.HedgeDelay},
		"a missing stream":               {forward.Query{Name: "v1/other"}, stream.ErrNotFound, ask.HedgeDelay},
		"a read in progress":             {forward.Query{Name: name, ID: 1, Max: 3}, nil, ask.HedgeDelay},
		"a read in progress, but denied": {forward.Query{Name: "v1/other", ID: 1, Max: 3}, stream.ErrNotFound, late},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, _, _, calls := remote()
				answer := calls.answer
				calls.answer = func(ctx context.Context, m message) ([]byte, error) {
					if m.peer == "b" {
						time.Sleep(late)
					}
					return answer(ctx, m)
				}
				began := time.Now()
				if _, err := r.Plan(t.Context(), &test.query); !errors.Is(err, test.err) || time.Since(began) != test.took {
					t.Errorf("%v after %v, want %v after %v", err, time.Since(began), test.err, test.took)
				}
				time.Sleep(time.Minute)
			})
		})
	}
}

// The transport refuses a call that is too large, and all requests in it would fail.
func TestLargeListsDoNotAddUpInOneCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		answer := to(forward.NewServer(&fakeNode{groups: map[uint32]*fakeLocal{theGroup: newLocal("b", true)}}))
		r := forward.NewRemote(theGroup, func(uint32) []string { return []string{"b"} }, forward.NewPlans(&fakeCalls{
			answer: func(ctx context.Context, m message) ([]byte, error) {
				if len(m.payload) > 2*size {
					t.Errorf("a call has %d bytes", len(m.payload))
				}
				time.Sleep(time.Millisecond)
				return answer(ctx, m)
			},
		}))
		var asked sync.WaitGroup
		for i := range byte(4) {
			asked.Go(func() {
				names := []stream.Name{stream.Name(bytes.Repeat([]byte{'a' + i}, size))}
				if _, err := r.List(t.Context(), forward.List{Names: names}); err != nil {
					t.Error(err)
				}
			})
		}
		asked.Wait()
	})
}
