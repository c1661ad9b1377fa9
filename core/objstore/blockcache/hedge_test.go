package blockcache_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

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
