package renewal

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/store"
	"ursula/core/stream"
)

// failingReader counts reads, which fail after a delay.
type failingReader struct {
	store.Reader
	delay          time.Duration
	begun, running atomic.Int64
}

func (r *failingReader) Read(ctx context.Context, _ stream.Name, _ store.ReadRequest) (*store.Page, error) {
	r.begun.Add(1)
	r.running.Add(1)
	defer r.running.Add(-1)
	select {
	case <-time.After(r.delay):
	case <-ctx.Done():
	}
	return nil, store.ErrUnavailable
}

func withTTL(seconds int64) *stream.Info { return &stream.Info{Expiry: stream.Expiry{TTL: seconds}} }

func TestReadersShareRenewalsUntilTheLastLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &failingReader{delay: time.Second}
		k := New(r, time.Minute)
		for i, h := range []*Hold{k.Hold("s", withTTL(30)), k.Hold("s", withTTL(30)), nil} {
			time.Sleep(31 * time.Second)
			if got, want := r.begun.Load(), int64(3*min(i+1, 2)); got != want {
				t.Errorf("%d renewals after %d readers have left, want %d", got, i, want)
			}
			h.Release()
		}
		if len(k.holds) != 0 {
			t.Errorf("%d holds remain", len(k.holds))
		}
	})
}

func TestOnlyShortSlidingTTLsAreHeld(t *testing.T) {
	k := New(nil, time.Minute)
	for _, ttl := range []int64{-1, 0, 180, math.MaxInt64} {
		if k.Hold("s", withTTL(ttl)) != nil {
			t.Errorf("a TTL of %d is held", ttl)
		}
	}
}

func TestRenewalsBeyondTheLimitWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &failingReader{delay: 2 * time.Second}
		k := New(r, time.Minute)
		var holds []*Hold
		for i := range maxRunning + 10 {
			holds = append(holds, k.Hold(stream.Name(fmt.Sprint(i)), withTTL(30)))
		}
		time.Sleep(11 * time.Second)
		first := r.running.Load()
		time.Sleep(2 * time.Second)
		second := r.running.Load()
		for _, h := range holds {
			h.Release()
		}
		synctest.Wait()
		if last := r.running.Load(); first != maxRunning || second != 10 || last != 0 {
			t.Errorf("%d, then %d, and after the release %d renewals are in progress", first, second, last)
		}
	})
}
