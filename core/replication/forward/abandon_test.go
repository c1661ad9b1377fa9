package forward_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/rpc"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

func TestACallEndsWithItsLastReader(t *testing.T) {
	for test, names := range map[string][]stream.Name{"Shared": {"v1/a", "v1/a"}, "RepeatedAlone": {"v1/a", "v1/a", "v1/b"}} {
		t.Run(test, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var running atomic.Int64
				r, plans := asking(&growing{plan: func(ctx context.Context, q *forward.Query) {
					if q.Name == "v1/a" {
						running.Add(1)
						defer running.Add(-1)
					}
					<-ctx.Done()
				}})
				read := func(q forward.Query) context.CancelFunc {
					ctx, cancel := context.WithCancel(t.Context())
					go func() { _, _ = r.Plan(ctx, &q) }()
					synctest.Wait()
					return cancel
				}
				expect := func(when string, want int64) {
					t.Helper()
					synctest.Wait()
					if got := running.Load(); got != want {
						t.Errorf("%s, %d queries run", when, got)
					}
				}
				since := time.Now()
				read(forward.Query{Name: "v1/first"}) // the others queue behind it
				var leave []context.CancelFunc
				for _, name := range names {
					leave = append(leave, read(forward.Query{Name: name}))
				}
				time.Sleep(100 * time.Millisecond)
				calls := plans.Stats().Calls
				leave[0]()
				expect("with one reader left", 1)
				leave[1]()
				expect("without readers", 0)
				read(forward.Query{Name: "v1/a", Since: since})
				expect("with a new reader", 1)
				if got := plans.Stats().Calls - calls; got != 1 {
					t.Errorf("%d further calls", got)
				}
			})
		})
	}
}

func TestTheLoserOfAHedgedQueryEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Value
		var running atomic.Int64
		answer := to(forward.NewServer(&fakeNode{groups: map[uint32]*fakeLocal{theGroup: newLocal("b", true)}}))
		r := forward.NewRemote(theGroup, func(uint32) []string { return []string{"b", "c"} }, forward.NewPlans(&fakeCalls{
			answer: func(ctx context.Context, m message) ([]byte, error) {
				if m.method != rpc.Leader && m.peer == hung.Load() {
					running.Add(1)
					defer running.Add(-1)
					<-ctx.Done()
					return nil, ctx.Err()
				}
				time.Sleep(time.Millisecond)
				return answer(ctx, m)
			},
		}))
		for _, node := range []string{"b", "c"} {
			hung.Store(node)
			_, planErr := r.Plan(t.Context(), &forward.Query{Name: name})
			_, listErr := r.List(t.Context(), forward.List{})
			synctest.Wait()
			if planErr != nil || listErr != nil || running.Load() != 0 {
				t.Errorf("%d calls wait for node %s: %v, %v", running.Load(), node, planErr, listErr)
			}
		}
	})
}
