package observed_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/objstore"
	"ursula/core/objstore/observed"
)

func withBreaker(s objstore.Store) *observed.Store {
	return observed.New(s, observed.Options{Breaker: true})
}

// TestRequestsInFiveMinutes has 100 readers ask again and again, and some of them give up
// before the store's adapter does.
func TestRequestsInFiveMinutes(t *testing.T) {
	for name, outage := range map[string]behaviour{"refuses": refuses, "hangs": hangs} {
		for _, timeout := range []time.Duration{2 * time.Second, time.Hour} {
			most := int64(100)
			if name == "hangs" && timeout == 2*time.Second {
				// Each trial fails just as the next is admitted, so trials come in pairs. That
				// makes 98 requests on average, and the jitter of the pauses adds a few.
				most = 110
			}
			t.Run(fmt.Sprint(name, "/", timeout), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testOutage(t, outage, timeout, most) })
			})
		}
	}
}

func testOutage(t *testing.T, outage behaviour, timeout time.Duration, most int64) {
	s := newStore(outage)
	b := withBreaker(s)
	ctx, end := context.WithTimeout(t.Context(), 5*time.Minute)
	defer end()
	readers(100, func() {
		for ctx.Err() == nil {
			waiting, leave := context.WithTimeout(ctx, timeout)
			_ = get(waiting, b)
			leave()
			time.Sleep(time.Second)
		}
	})
	if n := s.requests.Load(); n < 10 || n > most {
		t.Errorf("the store got %d requests", n)
	}
	s.behave(works)
	time.Sleep(20 * time.Second)
	if err := get(t.Context(), b); err != nil {
		t.Errorf("no probe after the outage: %v", err)
	}
	readers(100, func() {
		if err := get(t.Context(), b); err != nil {
			t.Errorf("after the first answer: %v", err)
		}
	})
}

func readers(n int, read func()) {
	var all sync.WaitGroup
	for range n {
		all.Go(read)
	}
	all.Wait()
}

func TestRefusalSaysSinceWhenAndWhy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := withBreaker(newStore(refuses))
		for range 3 {
			time.Sleep(time.Minute)
			_ = get(t.Context(), b)
		}
		err := get(t.Context(), b)
		const want = "object store is unavailable since 2000-01-01T00:01:00Z: get a.x: object store is unavailable: 503"
		if !errors.Is(err, objstore.ErrUnavailable) || err.Error() != want {
			t.Errorf("%v\nwant\n%s", err, want)
		}
	})
}

func TestLaterCausesOfAnOutageAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := newStore(refuses)
		b := observed.New(s, observed.Options{Breaker: true, Log: slog.New(slog.NewTextHandler(&log, nil))})
		for range 3 {
			_ = get(t.Context(), b)
		}
		var logged []int
		for trial := 1; trial <= 200; trial++ {
			cause := fmt.Sprint("cause ", trial)
			s.behave(func(context.Context) error { return fmt.Errorf("%w: %s", objstore.ErrUnavailable, cause) })
			time.Sleep(time.Minute)
			_, _ = get(t.Context(), b), get(t.Context(), b) // the second is rejected
			if strings.Contains(log.String(), cause) {
				logged = append(logged, trial)
			}
		}
		want := []int{1, 2, 4, 8, 16, 32, 64, 128, 192}
		if !slices.Equal(logged, want) || strings.Count(log.String(), "\n") != 1+len(want) {
			t.Errorf("logged the trials %v, want %v:\n%s", logged, want, &log)
		}
	})
}

// TestOnlyFailuresInARowCount puts an outcome between the second and the third refusal.
func TestOnlyFailuresInARowCount(t *testing.T) {
	for _, row := range []struct {
		between error
		refused bool // the call after the third refusal
	}{
		{nil, false}, {objstore.ErrNotFound, false}, {objstore.ErrConflict, false}, {objstore.ErrTooLarge, false}, {io.EOF, false},
		{objstore.ErrKey, true},
	} {
		s := newStore(refuses)
		b := withBreaker(s)
		_, _ = get(t.Context(), b), get(t.Context(), b)
		s.behave(func(context.Context) error { return row.between })
		if err := get(t.Context(), b); err != row.between {
			t.Errorf("%v became %v", row.between, err)
		}
		s.behave(refuses)
		_, _ = get(t.Context(), b), get(t.Context(), b)
		if refused := s.requests.Load() == 4; refused != row.refused {
			t.Errorf("with %v between refusals, calls are refused: %v, want %v", row.between, refused, row.refused)
		}
	}
}

// TestCallersThatLeaveSoonSayNothing has clients hang up on a slow store that works.
func TestCallersThatLeaveSoonSayNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(hangs)
		b := withBreaker(s)
		for range 100 {
			ctx, leave := context.WithTimeout(t.Context(), time.Second/2)
			_ = get(ctx, b)
			leave()
		}
		if n := s.requests.Load(); n != 100 {
			t.Errorf("only %d calls were sent", n)
		}
	})
}

// TestCallsFromBeforeAnOutageAreNoNews has calls time out after the store has recovered.
func TestCallsFromBeforeAnOutageAreNoNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(hangs)
		b := withBreaker(s)
		var old sync.WaitGroup
		for range 10 {
			old.Go(func() { _ = get(t.Context(), b) })
		}
		synctest.Wait()
		s.behave(refuses)
		for range 3 {
			_ = get(t.Context(), b)
		}
		s.behave(works)
		time.Sleep(2 * time.Second)
		if err := get(t.Context(), b); err != nil {
			t.Fatal(err)
		}
		old.Wait()
		if err := get(t.Context(), b); err != nil {
			t.Errorf("old calls made a good store unavailable: %v", err)
		}
	})
}

// TestListingsLeaveRoom deletes while more listings are under way than calls may be.
func TestListingsLeaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := withBreaker(newStore(works))
		var deleted sync.WaitGroup
		deleted.Add(100)
		readers(100, func() {
			for range b.List(t.Context(), "") {
				if err := b.Delete(t.Context(), "a.x"); err != nil {
					t.Error(err)
				}
				deleted.Done()
				deleted.Wait()
			}
		})
	})
}

func TestUnavailableStoreIsNotListed(t *testing.T) {
	b := withBreaker(newStore(refuses))
	for range 3 {
		_ = get(t.Context(), b)
	}
	var errs []error
	for _, err := range b.List(t.Context(), "") {
		errs = append(errs, err)
	}
	if len(errs) != 1 || !errors.Is(errs[0], objstore.ErrUnavailable) {
		t.Errorf("listed %v", errs)
	}
}

// TestAHungTrialDoesNotProlongAnOutage has the store recover while a trial hangs.
func TestAHungTrialDoesNotProlongAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(refuses)
		b := withBreaker(s)
		var hung sync.WaitGroup
		defer hung.Wait()
		for outage := range 3 {
			s.behave(refuses)
			for range 3 {
				_ = get(t.Context(), b)
			}
			s.behave(hangs)
			time.Sleep(2 * time.Second)
			hung.Go(func() { _ = get(t.Context(), b) })
			synctest.Wait()
			s.behave(works)
			if err := get(t.Context(), b); !errors.Is(err, objstore.ErrUnavailable) {
				t.Errorf("outage %d: right after a trial began: %v", outage, err)
			}
			time.Sleep(2 * time.Second)
			if err := get(t.Context(), b); err != nil {
				t.Errorf("outage %d: %v", outage, err)
			}
		}
	})
}
