package blockcache_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
)

// usual answers a read of another object in 10 ms each time, some with a little more.
func usual(t *testing.T, s *store, c *blockcache.Cache, reads int) {
	t.Helper()
	s.before = func(_ context.Context, r request) error {
		time.Sleep(10*time.Millisecond + time.Duration(r.number%10)*time.Microsecond)
		return nil
	}
	for i := range reads {
		key := fmt.Sprintf("usual/%d-%d.x", len(s.sent()), i)
		s.fill(key, 1000)
		if _, err := c.Get(t.Context(), key, make([]byte, 1000), 0); err != nil {
			t.Fatal(err)
		}
	}
}

// TestASlowRequestIsSentAgain has a store that never answers the first request for an
// object, and that for once.
func TestASlowRequestIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{})
		usual(t, s, c, 100)
		before := c.Stats().MemoryBytes
		s.fill("a.x", 1000)
		hangs := len(s.sent()) + 1
		s.before = func(ctx context.Context, r request) error {
			if r.number != hangs {
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		}
		if n, err := c.Get(t.Context(), "a.x", make([]byte, 1000), 0); n != 1000 || err != nil {
			t.Fatalf("Get = %d, %v", n, err)
		}
		synctest.Wait()
		if got := c.Stats(); got.Hedges != 1 || got.MemoryBytes != before/100*101 {
			t.Errorf("%+v", got)
		}
	})
}

// TestHedgesAreFew has a store that becomes slow for good, for each request.
func TestHedgesAreFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{})
		usual(t, s, c, 100)
		const reads = 1000
		for i := range reads {
			s.before = func(context.Context, request) error {
				time.Sleep(time.Second << (i / 50)) // slower than all before
				return nil
			}
			key := fmt.Sprintf("slow/%d.x", i)
			s.fill(key, 1000)
			if _, err := c.Get(t.Context(), key, make([]byte, 1000), 0); err != nil {
				t.Fatal(err)
			}
		}
		hedges := c.Stats().Hedges
		if most := int64((100 + reads) / 20); int64(hedges) > most || int64(hedges) < most/2 {
			t.Errorf("%d hedges for %d reads", hedges, reads)
		}
		if sent := int64(len(s.sent())); sent != 100+reads+int64(hedges) {
			t.Errorf("%d requests with %d hedges", sent, hedges)
		}
	})
}

// TestTheErrorOfAHedgeIsNotTheAnswer has each hedge fail while the first request is on its way.
func TestTheErrorOfAHedgeIsNotTheAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{})
		usual(t, s, c, 100)
		s.fill("a.x", 1000)
		slow := len(s.sent()) + 1
		s.before = func(_ context.Context, r request) error {
			if r.number != slow {
				return errFault
			}
			time.Sleep(time.Minute)
			return nil
		}
		if _, err := c.Get(t.Context(), "a.x", make([]byte, 1000), 0); err != nil || c.Stats().Hedges != 5 {
			t.Errorf("Get = %v, with %d hedges", err, c.Stats().Hedges)
		}
	})
}

// TestTheFirstRequestIsHedged has a new cache, without samples or earned credit.
func TestTheFirstRequestIsHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{})
		s.fill("a.x", 1000)
		s.before = func(ctx context.Context, r request) error {
			if r.number == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if n, err := c.Get(ctx, "a.x", make([]byte, 1000), 0); n != 1000 || err != nil {
			t.Errorf("Get = %d, %v", n, err)
		}
	})
}

// TestOneHedgeMayExceedFullMemory has the memory filled with requests that hang, twice.
func TestOneHedgeMayExceedFullMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{Memory: 9 * block}) // for two windows
		s.fill("a.x", 4*block)
		s.fill("b.x", 4*block)
		for round := 1; round <= 2; round++ {
			usual(t, s, c, 20) // earns a hedge
			s.set(func(ctx context.Context, _ request) error {
				<-ctx.Done()
				return ctx.Err()
			})
			before := len(s.sent())
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // before a late hedge
			for _, key := range []string{"a.x", "b.x"} {
				go func() { _, _ = c.Get(ctx, key, make([]byte, 1), 0) }()
			}
			<-ctx.Done()
			cancel()
			synctest.Wait()
			if sent, got := len(s.sent())-before, c.Stats(); sent != 3 || int(got.Hedges) != round {
				t.Errorf("round %d: %d requests, %+v", round, sent, got)
			}
		}
	})
}

// TestAStoreThatIsSlowFromTheStartGetsFewHedges has each response take longer than the first delay.
func TestAStoreThatIsSlowFromTheStartGetsFewHedges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		c := open(t, s, blockcache.Options{})
		s.before = func(ctx context.Context, _ request) error { return backoff.Sleep(ctx, 5*time.Second) }
		const reads = 100
		for i := range reads {
			key := fmt.Sprintf("slow/%d.x", i)
			s.fill(key, 1000)
			if _, err := c.Get(t.Context(), key, make([]byte, 1000), 0); err != nil {
				t.Fatal(err)
			}
		}
		if sent := len(s.sent()); sent > reads+reads/20 {
			t.Errorf("%d requests for %d reads", sent, reads)
		}
	})
}

// hanging never answers the requests that it gets before a time.
type hanging struct {
	*store
	until           time.Time
	calls, inFlight atomic.Int64
}

func hangFor(d time.Duration) *hanging {
	h := &hanging{store: newStore(), until: time.Now().Add(d)}
	h.before = func(ctx context.Context, _ request) error { return h.wait(ctx) }
	return h
}

func (h *hanging) wait(ctx context.Context) error {
	h.calls.Add(1)
	h.inFlight.Add(1)
	defer h.inFlight.Add(-1)
	if time.Now().Before(h.until) {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (h *hanging) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := h.wait(ctx); err != nil {
		return objstore.Object{}, err
	}
	return h.store.Stat(ctx, key)
}

func TestAHungCallIsHedgedAgain(t *testing.T) {
	for name, call := range map[string]func(context.Context, *blockcache.Cache, string) error{
		"Get": func(ctx context.Context, c *blockcache.Cache, key string) error {
			_, err := c.Get(ctx, key, make([]byte, 1000), 0)
			return err
		},
		"Stat": func(ctx context.Context, c *blockcache.Cache, key string) error {
			_, err := c.Stat(ctx, key)
			return err
		},
	} {
		for _, row := range []struct {
			key            string
			hang, patience time.Duration
			requests       int64
			err            error
		}{
			{"a.x", time.Second / 2, 2 * time.Second, 2, nil},
			{"a.x", 2 * time.Second, 4 * time.Second, 3, nil},
			{"a.x", 5 * time.Second, 8 * time.Second, 4, nil},
			{"a.x", 20 * time.Second, 25 * time.Second, 6, nil},
			{"a.x", time.Hour, time.Hour, 6, context.DeadlineExceeded},
			{"missing.x", 2 * time.Second, 4 * time.Second, 3, objstore.ErrNotFound},
		} {
			synctest.Test(t, func(t *testing.T) {
				s := hangFor(row.hang)
				s.fill("a.x", 1000)
				c := open(t, s, blockcache.Options{})
				ctx, cancel := context.WithTimeout(t.Context(), row.patience)
				defer cancel()
				time.AfterFunc(row.hang, func() {
					if n := s.inFlight.Load(); n > 2 {
						t.Errorf("%s: %d requests in flight", name, n)
					}
				})
				err := call(ctx, c, row.key)
				synctest.Wait()
				if !errors.Is(err, row.err) || s.calls.Load() != row.requests || s.inFlight.Load() > 0 {
					t.Errorf("%s, %+v: %v after %d requests, %d in flight", name, row, err, s.calls.Load(), s.inFlight.Load())
				}
				if used := c.Stats().MemoryBytes; used > 10_000 {
					t.Errorf("%s, %+v: %d bytes stay reserved", name, row, used)
				}
			})
		}
	}
}

// TestLateHedgesNeedNoCredit has many ranges that hang, each with several readers.
func TestLateHedgesNeedNoCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects = 10
		s := hangFor(2 * time.Second)
		c := open(t, s, blockcache.Options{})
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		var readers sync.WaitGroup
		for i := range objects {
			key := fmt.Sprintf("%d.x", i)
			s.fill(key, 1000)
			for range 5 {
				readers.Go(func() {
					if _, err := c.Get(ctx, key, make([]byte, 1000), 0); err != nil {
						t.Error(err)
					}
				})
			}
		}
		readers.Wait()
		if n := s.calls.Load(); n != 2*objects+2 {
			t.Errorf("%d requests for %d objects", n, objects)
		}
	})
}

func TestAHungReadAheadIsHedgedWhenItsReaderArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := hangFor(2 * time.Second)
		s.fill("a.x", 1000)
		c := open(t, s, blockcache.Options{})
		announce(t, c, "a.x", 1000)
		time.Sleep(20 * time.Second)
		if n := s.calls.Load(); n != 2 {
			t.Errorf("%d requests that nobody waits for", n)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := c.Get(ctx, "a.x", make([]byte, 1000), 0); err != nil || s.calls.Load() != 3 {
			t.Errorf("Get = %v after %d requests", err, s.calls.Load())
		}
	})
}

// TestLateHedgesShareTheSpareMemory has the memory filled with requests that hang.
func TestLateHedgesShareTheSpareMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := hangFor(2 * time.Second)
		s.before = func(ctx context.Context, _ request) error {
			return errors.Join(s.wait(ctx), backoff.Sleep(ctx, 30*time.Millisecond))
		}
		c := open(t, s, blockcache.Options{Memory: 9 * block}) // for two windows
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		var readers sync.WaitGroup
		for _, key := range []string{"a.x", "b.x"} {
			s.fill(key, 4*block)
			readers.Go(func() {
				if _, err := c.Get(ctx, key, make([]byte, 1), 0); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		if n := s.calls.Load(); n != 5 {
			t.Errorf("%d requests, want 2 and their 3 hedges", n)
		}
	})
}
