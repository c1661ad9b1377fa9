package subscription_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
	"ursula/core/subscription/webhook"
)

func TestCreateConfirmsOnlyTheSame(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		ctx := context.Background()
		config := wake.Config{Type: wake.PullWake, Pattern: "/events/*/", Streams: []string{"b", "a", "b"}, WakeStream: "wake"}
		_, created, err := w.Create(ctx, "s", subscriptiontest.BaseURL, config)
		w.Check(err)
		if !created {
			t.Error("not created")
		}
		same := wake.Config{Type: wake.PullWake, Pattern: "events/*", Streams: []string{"a", "b"}, WakeStream: "wake", LeaseTTL: 30_000}
		d, created, err := w.Create(ctx, "s", "https://other/__ds", same)
		w.Check(err)
		if created || d.Base != "https://other/__ds" {
			t.Errorf("created %v, base %s", created, d.Base)
		}
		for _, change := range []func(*wake.Config){
			func(c *wake.Config) { c.Pattern = "events/**" },
			func(c *wake.Config) { c.Streams = nil },
			func(c *wake.Config) { c.WakeStream = "other" },
			func(c *wake.Config) { c.LeaseTTL = 1000 },
			func(c *wake.Config) { c.Description = "x" },
			func(c *wake.Config) { c.Type, c.WebhookURL = wake.Webhook, "https://worker.example" },
		} {
			other := same
			change(&other)
			_, _, err := w.Create(ctx, "s", subscriptiontest.BaseURL, other)
			w.WantErr(err, subscription.ErrExists)
		}
	})
}

func TestCreateRefuses(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		valid := wake.Config{Type: wake.PullWake, Pattern: "a", WakeStream: "wake"}
		hook := wake.Config{Type: wake.Webhook, Pattern: "a", WebhookURL: "http://10.0.0.1/"}
		for _, c := range []struct {
			id     string
			config wake.Config
			want   error
		}{
			{"", valid, wake.ErrInvalid},
			{"a b", valid, wake.ErrInvalid},
			{"a/b", valid, wake.ErrInvalid},
			{strings.Repeat("x", 129), valid, wake.ErrInvalid},
			{"s", hook, webhook.ErrRejected},
		} {
			_, _, err := w.Create(context.Background(), stream.SubscriptionID(stream.DefaultBucket, c.id), subscriptiontest.BaseURL, c.config)
			w.WantErr(err, c.want)
		}
	})
}

func TestLostHintsLeadToAScan(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Close()
		w.Limits = subscription.Limits{Hints: 4}
		w.Start()
		w.Webhook("s", "events/**")
		var writers sync.WaitGroup
		for i := range 8 {
			writers.Go(func() {
				for j := range 50 {
					w.Streams.Write(fmt.Sprintf("events/%d/%d", i, j), "x")
				}
			})
		}
		writers.Wait()
		for pending := 1; pending > 0; {
			d := w.Delivery()
			d.Answer(true, nil)
			synctest.Wait()
			pending = 400 - strings.Count(w.Links("s"), " glob 1")
		}
		w.NoDelivery()
	})
}

func TestStreamsBornDuringCreationAreFound(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		var born sync.Once
		w.Metadata.Fail(func(operation, key string) error {
			if operation == "commit" && key == "sub/s" {
				// After the backfill, before the subscription exists.
				born.Do(func() { w.Streams.Write("events/a", "123") })
			}
			return nil
		})
		w.Webhook("s", "events/*")
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/a glob 3")
	})
}

func TestLimits(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Close()
		w.Limits = subscription.Limits{Subscriptions: 1, Links: 2}
		w.Start()
		ctx := context.Background()
		w.Webhook("s", "events/*", "a")
		_, _, err := w.Create(ctx, "s2", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "a", WakeStream: "w"})
		w.WantErr(err, subscription.ErrLimit)
		w.WantErr(w.AddStreams(ctx, "s", []string{"b", "c"}), subscription.ErrLimit)
		w.WantLinks("s", "a explicit 0")
		for _, path := range []string{"events/1", "events/2", "events/3"} {
			w.Streams.Write(path, "x")
			synctest.Wait()
		}
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "a explicit 0\nevents/1 glob 1")
		w.Check(w.RemoveStream(ctx, "s", "a")) // makes room for the oldest stream that waits
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/1 glob 1\nevents/2 glob 1")
		w.Streams.Write("events/2", "x")
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/1 glob 1\nevents/2 glob 2")
		w.Check(w.Delete(ctx, "s"))
		w.Streams.Write("events/1", "x")
		w.Webhook("s2", "", "b", "c")
	})
}

func TestDeliveriesAreBounded(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Close()
		w.Limits = subscription.Limits{Deliveries: 3}
		w.Start()
		for i := range 10 {
			w.Webhook(fmt.Sprintf("s%d", i), "events/*")
		}
		w.Streams.Write("events/a", "1")
		for answered := 0; answered < 10; {
			round := waiting(w)
			if len(round) == 0 || len(round) > 3 {
				t.Fatalf("%d deliveries at once", len(round))
			}
			for _, d := range round {
				d.Answer(true, nil)
			}
			answered += len(round)
		}
		w.NoDelivery()
	})
}

// waiting returns all requests that wait for an answer.
func waiting(w *subscriptiontest.World) (all []*subscriptiontest.Delivery) {
	synctest.Wait()
	for d := w.Endpoint.Poll(); d != nil; d = w.Endpoint.Poll() {
		all = append(all, d)
		synctest.Wait()
	}
	return all
}
