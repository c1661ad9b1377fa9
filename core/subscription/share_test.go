package subscription_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
	"ursula/integration/lib/testtier"
)

// hanging makes webhooks to endpoints that take requests and never answer, and wakes
// them all.
func hanging(w *subscriptiontest.World, count int, url func(i int) string) {
	w.T.Helper()
	for i := range count {
		w.MustCreate(fmt.Sprint("hanging-", i), webhookTo(url(i), "noise/*"))
	}
	w.Streams.Write("noise/a", "1")
	synctest.Wait()
}

func webhookTo(url, pattern string) wake.Config {
	return wake.Config{Type: wake.Webhook, Pattern: pattern, WebhookURL: url, LeaseTTL: 30_000}
}

// Endpoints that accept and do not answer, whether it is one or many, delay neither a
// wake event nor the webhook of another subscription.
func TestEndpointsThatHangDelayNobodyElse(t *testing.T) {
	testtier.Slow(t)
	for name, url := range map[string]func(int) string{
		"one endpoint":   func(int) string { return "https://hangs.example/hook" },
		"many endpoints": func(i int) string { return fmt.Sprintf("https://hangs-%d.example/hook", i) },
	} {
		for _, count := range []int{64, 130} {
			t.Run(fmt.Sprint(name, " ", count), func(t *testing.T) {
				subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
					w.Streams.Create("wake/pool")
					hanging(w, count, url)
					w.Webhook("hook", "events/*")
					w.Pull("pull", "events/*")
					for range 3 { // the first time, and while the others try again
						begin := time.Now()
						events := subscriptiontest.WakeEvents(w)
						w.Streams.Write("events/a", "1")
						if n := subscriptiontest.WakeEvents(w); n != events+1 {
							t.Errorf("%d wake events, had %d", n, events)
						}
						answer(w, "hook")
						c := w.MustClaim("pull", "worker")
						w.Finish("pull", c)
						if took := time.Since(begin); took != 0 {
							t.Errorf("it took %v", took)
						}
						time.Sleep(45 * time.Second)
					}
				})
			})
		}
	}
}

// answer answers the delivery of a subscription, and leaves others waiting.
func answer(w *subscriptiontest.World, id string) {
	w.T.Helper()
	for _, d := range waiting(w) {
		if d.SubscriptionID == id {
			d.Answer(true, nil)
			synctest.Wait()
			return
		}
	}
	w.T.Fatalf("no delivery of %s is under way", id)
}
