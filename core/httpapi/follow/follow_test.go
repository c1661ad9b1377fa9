package follow

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// evictions counts the requests that had to end.
type evictions struct{ atomic.Int64 }

func (e *evictions) Evict() bool { e.Add(1); return true }

func TestQueuedChangesOfOneClientLeaveRoom(t *testing.T) {
	s, evicted := New(Options{}), new(evictions)
	var slow []*allowance
	for full := false; !full; {
		room := new(s.allowance(&Client{Name: "a", Holder: evicted}))
		for room.take(freeQueued) {
		}
		if full = room.used == freeQueued; !full {
			slow = append(slow, room)
		}
	}
	room := s.allowance(&Client{Name: "b"})
	if !room.take(freeQueued) || evicted.Load() != 0 {
		t.Fatalf("a small change has no room, or %d requests were evicted", evicted.Load())
	}
	if room.take(freeQueued) || evicted.Load() != 1 {
		t.Fatalf("%d requests were evicted for a further change", evicted.Load())
	}
	if slow[len(slow)-1].shrinkTo(0); !room.take(freeQueued) {
		t.Error("no room after the eviction")
	}
}

func TestClientsGetEqualTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{})
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		reads := map[string]*atomic.Int64{"a": new(atomic.Int64), "b": new(atomic.Int64)}
		for name, readers := range map[string]int{"a": 20 * maxTurns, "b": maxTurns} {
			for range readers {
				go func() {
					for ctx.Err() == nil {
						_ = s.inTurn(ctx, &Client{Name: name}, func() error { reads[name].Add(1); time.Sleep(time.Millisecond); return nil })
					}
				}()
			}
		}
		time.Sleep(time.Second)
		if a, b := reads["a"].Load(), reads["b"].Load(); a > 2*b || a+b > 52*maxTurns {
			t.Errorf("a had %d turns, and b %d", a, b)
		}
	})
}

func TestReadsThatWaitGiveUpTheirTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, client := New(Options{}), &Client{Name: "a"}
		for range maxTurns {
			go s.inTurn(t.Context(), client, func() error { <-t.Context().Done(); return nil })
		}
		synctest.Wait()
		began := time.Now()
		if err := s.inTurn(t.Context(), client, func() error { return nil }); err != nil || time.Since(began) != turnTime {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
