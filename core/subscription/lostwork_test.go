package subscription_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestAnUnclaimedWakeIsWrittenAgain(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		for i, seconds := range []time.Duration{30, 60, 120, 240, 480, 960, 1920, 3600, 3600} {
			time.Sleep(seconds*time.Second - time.Millisecond)
			early := subscriptiontest.WakeEvents(w)
			if time.Sleep(time.Millisecond); early != i+1 || subscriptiontest.WakeEvents(w) != i+2 {
				t.Fatalf("%d events before and %d after %d s, want %d and one more", early, subscriptiontest.WakeEvents(w), seconds, i+1)
			}
		}
		events := w.Streams.Messages("wake/pool")
		if last := events[len(events)-1]; !strings.Contains(last, `"generation":1,`) {
			t.Errorf("the last event is %s", last)
		}
		_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(w.MustClaim("s", "worker"), true, w.AckAt("events/a", 3)))
		w.Check(err)
		if time.Sleep(2 * time.Hour); subscriptiontest.WakeEvents(w) != len(events) {
			t.Errorf("%d events follow the claim", subscriptiontest.WakeEvents(w)-len(events))
		}
		w.Streams.Write("events/a", "4")
		if time.Sleep(30 * time.Second); subscriptiontest.WakeEvents(w) != len(events)+2 {
			t.Errorf("the next wake has %d events after 30 s", subscriptiontest.WakeEvents(w)-len(events))
		}
	})
}

func TestTheBacklogHasStreamsThatAreNotLinkedYet(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		for _, path := range []string{"events/a", "events/b", "events/c"} {
			w.Streams.Write(path, "123")
			synctest.Wait()
		}
		w.Trim("events/c", 2)
		if d := w.MustDescribe("s"); d.Work.Streams != 3 || d.Work.Bytes != 7 || d.Skipped != 2 {
			t.Errorf("%+v, %d bytes skipped", d.Work, d.Skipped)
		}
	})
}

func TestReportsHaveALimit(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		const seconds = 3
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		stale := w.MustClaim("s", "earlier")
		w.Check(w.Release(w.T.Context(), "s", subscriptiontest.ReportOf(stale, false)))
		c := w.MustClaim("s", "worker")
		for range 2 * subscription.ReportBurst {
			_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(stale, false))
			w.WantErr(err, wake.ErrFenced)
		}
		began := time.Now()
		// Reports that are sent one at a time wait.
		for range subscription.ReportBurst + seconds*subscription.ReportsPerSecond - 1 {
			_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, false))
			w.Check(err)
		}
		if took := time.Since(began).Round(time.Second); took != seconds*time.Second {
			t.Errorf("they took %v", took)
		}

		var refused atomic.Int64
		var flood sync.WaitGroup
		for range 2 * subscription.ReportsPerSecond {
			flood.Go(func() {
				if _, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, false)); errors.Is(err, subscription.ErrTooFast) {
					refused.Add(1)
				}
			})
		}
		synctest.Wait()
		began = time.Now()
		if _, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true, w.AckAt("events/a", 3))); err != nil || time.Since(began) > 0 || refused.Load() < subscription.ReportsPerSecond-1 {
			t.Errorf("done took %v beside %d refusals: %v", time.Since(began), refused.Load(), err)
		}
		flood.Wait()
	})
}

func TestATimelyRenewalDoesNotWait(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Streams.Create("wake/pool")
		w.MustCreate("s", wake.Config{Type: wake.PullWake, Pattern: "events/*", WakeStream: "wake/pool", LeaseTTL: 1000})
		w.Streams.Write("events/a", "123")
		c := w.MustClaim("s", "worker")
		var flood sync.WaitGroup
		// The reports are invalid, so that none renews the lease.
		for range subscription.ReportBurst + subscription.ReportsPerSecond {
			flood.Go(func() {
				_, _ = w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, false, w.AckAt("events/a", 9)))
			})
		}
		time.Sleep(300 * time.Millisecond)
		began := time.Now()
		if _, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, false)); err != nil || time.Since(began) > 0 {
			t.Errorf("the renewal took %v: %v", time.Since(began), err)
		}
		flood.Wait()
	})
}
