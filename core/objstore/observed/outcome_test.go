package observed_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/objstore/observed"
)

// TestEachConsumerSeesTheOutcome repeats one error, and checks the statistics, the health state,
// the breaker and the hooks.
func TestEachConsumerSeesTheOutcome(t *testing.T) {
	type effects struct{ counted, failing, opened, notFound, conflict bool }
	for _, row := range []struct {
		err  error
		want effects
	}{
		{nil, effects{}},
		{io.EOF, effects{}},
		{objstore.ErrNotFound, effects{notFound: true}},
		{objstore.ErrConflict, effects{conflict: true}},
		{objstore.ErrTooLarge, effects{counted: true}},
		{objstore.ErrKey, effects{counted: true}},
		{errors.New("unexpected"), effects{counted: true, failing: true}},
		{context.Canceled, effects{failing: true}},
		{context.DeadlineExceeded, effects{counted: true, failing: true, opened: true}},
		{objstore.Unavailable(io.EOF), effects{counted: true, failing: true, opened: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got effects
			inner := newStore(func(context.Context) error { return row.err })
			s := observed.New(inner, observed.Options{
				Breaker: true, NotFound: func(string) { got.notFound = true }, Conflict: func(string) { got.conflict = true },
			})
			for range 3 {
				time.Sleep(3 * time.Second)
				_ = get(t.Context(), s)
			}
			_ = get(t.Context(), s)
			calls := s.Stats()[observed.Get]
			got.counted, got.failing, got.opened = calls.Failures > 0, s.Status().Failure != nil, inner.requests.Load() < 4
			if got != row.want || int64(calls.Count) != inner.requests.Load() {
				t.Errorf("%v: %+v, want %+v; counted %d of %d requests", row.err, got, row.want, calls.Count, inner.requests.Load())
			}
		})
	}
}

func TestRejectedCallsAffectHealthButNotStatistics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := newStore(refuses)
		s := withBreaker(inner)
		for range 3 {
			_ = get(t.Context(), s)
		}
		inner.behave(hangs)
		time.Sleep(time.Minute)
		go get(t.Context(), s) // a trial that stays in flight
		synctest.Wait()
		if status := s.Status(); status.Failure != nil {
			t.Fatalf("failing before any call was rejected: %+v", status)
		}
		_ = get(t.Context(), s)
		if status := s.Status(); !errors.Is(status.Failure, objstore.ErrUnavailable) {
			t.Errorf("after a rejected call: %+v", status)
		}
		if calls := s.Stats()[observed.Get]; calls != (observed.Calls{Count: 3, Failures: 3}) {
			t.Errorf("counted %+v, want only the three calls that were sent and have ended", calls)
		}
	})
}

// TestCanceledCallsAreNoOutage has calls that hang and are canceled together, like those that a
// hedge has overtaken.
func TestCanceledCallsAreNoOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := newStore(hangs)
		s := withBreaker(inner)
		for range 5 {
			inner.behave(hangs)
			ctx, cancel := context.WithCancel(t.Context())
			for range 10 {
				go get(ctx, s)
			}
			time.Sleep(8 * time.Second)
			cancel()
			synctest.Wait()
			inner.behave(func(context.Context) error { return nil })
			if err := get(t.Context(), s); err != nil {
				t.Fatal(err)
			}
			if status := s.Status(); status.Failure != nil || status.Recovering || s.Stats()[observed.Get].Failures > 0 {
				t.Fatalf("%+v, %+v", status, s.Stats()[observed.Get])
			}
		}
	})
}

func TestCanceledTrialsAreFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := newStore(refuses)
		s := withBreaker(inner)
		for range 3 {
			_ = get(t.Context(), s)
		}
		inner.behave(hangs)
		for range 300 {
			ctx, cancel := context.WithCancel(t.Context())
			go get(ctx, s)
			time.Sleep(time.Second)
			cancel()
			synctest.Wait()
		}
		if n := inner.requests.Load(); n >= 100 {
			t.Errorf("%d calls in five minutes", n)
		}
	})
}

func TestAnUnreportedReadTellsNobodyOfALoss(t *testing.T) {
	inner := newStore(func(context.Context) error { return objstore.ErrNotFound })
	s := observed.New(inner, observed.Options{NotFound: func(key string) { t.Errorf("%s is reported", key) }})
	_ = get(objstore.Unreported(t.Context()), s)
}
