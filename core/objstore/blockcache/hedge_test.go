package blockcache_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/backoff"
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

// TestTheErrorOfAHedgeIsNotTheAnswer has the second request fail while the first is on
// its way.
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
		if _, err := c.Get(t.Context(), "a.x", make([]byte, 1000), 0); err != nil || c.Stats().Hedges != 1 {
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
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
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
