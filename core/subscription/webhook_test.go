package subscription_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/keys"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

var errEndpoint = errors.New("endpoint is down")

func TestCallbackWhileTheRequestIsUnderWay(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		d := w.Delivery()
		next, err := w.Callback(context.Background(), "s", subscriptiontest.Callback(d, true, w.AckAt("events/a", 3)))
		w.Check(err)
		if next {
			t.Error("nothing is pending")
		}
		_, err = w.Callback(context.Background(), "s", subscriptiontest.Callback(d, true, w.AckAt("events/a", 3)))
		w.WantErr(err, wake.ErrFenced)

		w.Streams.Write("events/a", "4")
		w.NoDelivery() // one request per subscription at a time
		d.Answer(true, nil)
		w.WantLinks("s", "events/a glob 3")
		second := w.Delivery()
		if second.Generation != 2 {
			t.Errorf("generation %d", second.Generation)
		}
		second.Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/a glob 4")
	})
}

func TestCallbackExtendsTheLeaseAndExpiryWakesAgain(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		d := w.Delivery()
		d.Answer(false, nil)
		time.Sleep(9 * time.Second)
		_, err := w.Callback(context.Background(), "s", subscriptiontest.Callback(d, false, w.AckAt("events/a", 2)))
		w.Check(err)
		time.Sleep(9 * time.Second)
		w.NoDelivery()
		time.Sleep(time.Second)
		again := w.Delivery()
		if again.Generation != 2 {
			t.Errorf("generation %d", again.Generation)
		}
		w.WantLinks("s", "events/a glob 2")
		_, err = w.Callback(context.Background(), "s", subscriptiontest.Callback(d, true))
		w.WantErr(err, wake.ErrFenced)
		again.Answer(true, nil)
		synctest.Wait()
	})
}

func TestFailedDeliveriesFollowTheSchedule(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		for attempt := 1; attempt <= 9; attempt++ {
			w.Delivery().Answer(false, errEndpoint)
			synctest.Wait()
			d, err := w.Describe(context.Background(), "s")
			w.Check(err)
			if !d.Failing() || d.Attempts != attempt {
				t.Fatalf("attempts %d, want %d", d.Attempts, attempt)
			}
			wait := time.Until(time.UnixMilli(d.NextAttempt))
			if low, high := wake.Backoff(attempt, 0), wake.Backoff(attempt, 1); wait.Milliseconds() < low || wait.Milliseconds() > high {
				t.Fatalf("attempt %d waits %v", attempt, wait)
			}
			time.Sleep(wait - time.Millisecond)
			w.NoDelivery()
			time.Sleep(time.Millisecond)
		}
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		d, err := w.Describe(context.Background(), "s")
		w.Check(err)
		if d.Failing() || d.NextAttempt != 0 || d.Phase != wake.Idle {
			t.Errorf("after success: %+v", d.Subscription)
		}
	})
}

func TestARetryWithinTheLeaseRepeatsTheWake(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		first := w.Delivery()
		first.Answer(false, errEndpoint)
		time.Sleep(2 * time.Second)
		second := w.Delivery()
		if second.WakeID != first.WakeID || second.Generation != first.Generation {
			t.Error("the retry is another wake")
		}
		// The first attempt was taken after all: its callback counts.
		_, err := w.Callback(context.Background(), "s", subscriptiontest.Callback(first, true, w.AckAt("events/a", 3)))
		w.Check(err)
		second.Answer(false, errEndpoint)
		synctest.Wait()
		d, err := w.Describe(context.Background(), "s")
		w.Check(err)
		if d.Failing() || d.Phase != wake.Idle {
			t.Errorf("a late failure changed a finished wake: %+v", d.Subscription)
		}
	})
}

func TestARetryKeepsTheAcksOfTheFirstAttemptValid(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Deaf = true // so that the first request has all streams
		w.Webhook("s", "events/*")
		var acks []subscription.Ack
		for _, path := range []string{"events/deleted", "events/kept", "events/recreated"} {
			w.Streams.Write(path, "123")
			acks = append(acks, w.AckAt(path, 3))
		}
		w.Restart(0)
		first := w.Delivery()
		first.Answer(false, errEndpoint) // it has arrived all the same
		w.Streams.Delete("events/deleted")
		w.Streams.Delete("events/recreated")
		w.Streams.Write("events/recreated", "12345")
		time.Sleep(2 * time.Second)
		second := w.Delivery()
		if len(second.Streams) != 2 {
			w.T.Fatalf("the retry shows %+v", second.Streams)
		}
		w.WantCursor(second.Streams[1], 0, 0)
		_, err := w.Callback(w.T.Context(), "s", subscriptiontest.Callback(first, false, acks...))
		w.Check(err)
		second.Answer(true, nil)
		w.NoDelivery()
		w.WantLinks("s", "events/kept glob 3\nevents/recreated glob 5")
	})
}

func TestReadingTheStreamsDoesNotUseUpTheLease(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.MustCreate("s", wake.Config{Type: wake.Webhook, Streams: []string{"a"}, WebhookURL: "https://worker.example/hook", LeaseTTL: 1000})
		w.Streams.Fail(func(string, string) error {
			time.Sleep(2 * time.Second)
			return nil
		})
		w.Streams.Write("a", "123")
		time.Sleep(4500 * time.Millisecond) // one reading for the wake, and one for its request
		w.Streams.Fail(nil)
		w.Delivery().Answer(true, nil)
		w.NoDelivery()
		w.WantLinks("s", "a explicit 3")
	})
}

func TestAHangingEndpointLosesItsLease(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		w.Delivery()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		d, err := w.Describe(context.Background(), "s")
		w.Check(err)
		if d.Phase != wake.Idle || d.Attempts != 1 {
			t.Errorf("after the lease: %+v", d.Subscription)
		}
		time.Sleep(2 * time.Second)
		second := w.Delivery()
		if second.Generation != 2 {
			t.Errorf("generation %d", second.Generation)
		}
		second.Answer(true, nil)
		synctest.Wait()
	})
}

func TestTokensOfOthersAreRefused(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("a", "events/*")
		w.Webhook("b", "", "other")
		w.Streams.Write("events/x", "1")
		d := w.Delivery()
		for _, c := range []struct {
			id     string
			report subscription.Report
			want   error
		}{
			{"b", subscriptiontest.Callback(d, true), keys.ErrTokenInvalid},
			{"a", subscription.Report{Token: "x", WakeID: d.WakeID, Generation: 1}, keys.ErrTokenInvalid},
			{"a", subscription.Report{Token: d.CallbackToken, WakeID: d.WakeID, Generation: 2}, wake.ErrFenced},
			{"a", subscription.Report{Token: d.CallbackToken, WakeID: "w_other", Generation: 1}, wake.ErrFenced},
			{"c", subscriptiontest.Callback(d, true), subscription.ErrNotFound},
		} {
			_, err := w.Callback(context.Background(), c.id, c.report)
			w.WantErr(err, c.want)
		}
		d.Answer(true, nil)
		synctest.Wait()
	})
}

func TestADeletedSubscriptionTakesNothing(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "123")
		d := w.Delivery()
		w.Check(w.Delete(context.Background(), "s"))
		w.Check(w.Delete(context.Background(), "s"))
		_, err := w.Callback(context.Background(), "s", subscriptiontest.Callback(d, true, w.AckAt("events/a", 3)))
		w.WantErr(err, subscription.ErrNotFound)
		if left := append(w.Metadata.Keys("sub/"), w.Metadata.Keys("link/")...); len(left) != 0 {
			t.Errorf("records left: %v", left)
		}
		w.Webhook("s", "events/*") // its successor is another subscription
		w.Streams.Write("events/a", "4")
		second := w.Delivery()
		_, err = w.Callback(context.Background(), "s", subscriptiontest.Callback(d, true, w.AckAt("events/a", 3)))
		w.WantErr(err, wake.ErrFenced)
		second.Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/a glob 4")
	})
}
