package subscription_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// A worker that acknowledged the half of a JSON message could not read on.
func TestAcksInsideMessagesAreRefused(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Streams.Create("wake/pool")
		w.Streams.Create("events/a")
		w.Pull("s", "events/*")
		w.Streams.Write("events/a", "123")
		w.Streams.Write("events/a", "45")
		c := w.MustClaim("s", "worker")
		for position, want := range []error{nil, wake.ErrInvalidOffset, wake.ErrInvalidOffset, nil, wake.ErrInvalidOffset, nil} {
			_, err := w.Ack(context.Background(), "s", subscriptiontest.ReportOf(c, false, w.AckAt("events/a", uint64(position))))
			w.WantErr(err, want)
		}
	})
}

func TestAStreamIsDeletedWhileItsAckIsChecked(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		var acks []subscription.Ack
		for _, path := range []string{"events/deleted", "events/kept", "events/recreated"} {
			w.Streams.Create(path)
			w.Streams.Write(path, "123")
			w.Streams.Write(path, "45")
			acks = append(acks, w.AckAt(path, 3))
		}
		c := w.MustClaim("s", "worker")
		w.Streams.Fail(func(operation, path string) error {
			if operation == "check" && path != "events/kept" {
				if w.Streams.Delete(path); path == "events/recreated" {
					w.Streams.Write(path, "1234")
				}
			}
			return nil
		})
		_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true, acks...))
		w.Check(err)
		w.MustClaim("s", "next")
		w.WantLinks("s", "events/kept glob 3\nevents/recreated glob 0")
	})
}

func TestAMissingWakeStreamDelaysTheEvent(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pull("s", "events/*")
		w.Streams.Write("events/a", "123")
		synctest.Wait()
		w.Streams.Create("wake/pool")
		time.Sleep(2 * time.Second)
		if n := subscriptiontest.WakeEvents(w); n != 1 {
			t.Errorf("%d wake events", n)
		}
	})
}

func TestOneOfManyClaimsWins(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		for range 20 {
			w.Streams.Write("events/a", "1")
			var won atomic.Int32
			var claims sync.WaitGroup
			winner := make(chan subscription.Claim, 16)
			for range 16 {
				claims.Go(func() {
					c, err := w.Claim(context.Background(), "s", "worker", subscription.Terms{})
					if held := new(wake.HeldError); err == nil {
						won.Add(1)
						winner <- c
					} else if !errors.As(err, &held) {
						t.Errorf("claim: %v", err)
					}
				})
			}
			claims.Wait()
			if won.Load() != 1 {
				t.Fatalf("%d workers hold the lease", won.Load())
			}
			c := <-winner
			acks := make([]subscription.Ack, 0, 1)
			for _, s := range c.Streams {
				acks = append(acks, subscription.Ack{Stream: s.Path, Offset: s.Tail})
			}
			_, err := w.Ack(context.Background(), "s", subscriptiontest.ReportOf(c, true, acks...))
			w.Check(err)
		}
	})
}

// A worker must learn that it lost its lease, also if its successor moves the cursor while the ack
// is being validated.
func TestAnOvertakenAckIsFenced(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		ctx := context.Background()
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		slow := w.MustClaim("s", "slow")
		synctest.Wait()
		// Without a usable replica, the record and the link are read at different times.
		w.Metadata.SetReplica(subscriptiontest.NewMetadata().Snapshot)
		var overtaken atomic.Bool
		w.Metadata.Fail(func(operation, key string) error {
			if operation == "get" && key == "link/s/events/a" && !overtaken.Swap(true) {
				time.Sleep(11 * time.Second)
				w.Streams.Write("events/a", "45")
				_, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(w.MustClaim("s", "fast"), true, w.AckAt("events/a", 5)))
				w.Check(err)
			}
			return nil
		})
		_, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(slow, true, w.AckAt("events/a", 3)))
		w.WantErr(err, wake.ErrFenced)
		w.WantLinks("s", "events/a glob 5")
	})
}
