package subscription_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func createAs(w *subscriptiontest.World, tenant, id string, config wake.Config) {
	w.T.Helper()
	_, _, err := w.Create(w.T.Context(), tenant+":"+id, subscriptiontest.BaseURL, config, tenant+":*")
	w.Check(err)
	synctest.Wait()
}

func pullTo(wakeStream, pattern string) wake.Config {
	return wake.Config{Type: wake.PullWake, Pattern: pattern, WakeStream: wakeStream}
}

// One tenant takes all that it can of a shared budget. Another one's wake event, webhook and retry
// wait for nothing.
func TestATenantLeavesSlotsForOthers(t *testing.T) {
	const shared = "https://shared.example/hook"
	for name, c := range map[string]struct {
		config  func(i int) wake.Config
		streams int
		hangs   string // an operation on its streams
	}{
		"many endpoints":     {config: func(i int) wake.Config { return webhookTo(fmt.Sprintf("https://a%d.example", i), "a/*") }, streams: 1},
		"a shared endpoint":  {config: func(int) wake.Config { return webhookTo(shared, "a/*") }, streams: 1},
		"large requests":     {config: func(i int) wake.Config { return webhookTo(fmt.Sprintf("https://a%d.example", i), "a/*") }, streams: 768},
		"slow wake streams":  {config: func(i int) wake.Config { return pullTo(fmt.Sprint("a/wakes/", i), "a/*") }, streams: 1, hangs: "append"},
		"slow subscriptions": {config: func(int) wake.Config { return pullTo("a/wakes/all", "a/*") }, streams: 1, hangs: "tail"},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Limits = subscription.Limits{Deliveries: 4}
				w.Restart(0)
				w.Streams.Create("wake/pool")
				for i := range c.streams {
					w.Streams.Create(fmt.Sprint("a/", i))
				}
				for i := range 9 {
					createAs(w, "a", fmt.Sprint(i), c.config(i))
				}
				createAs(w, "b", "hook", webhookTo(shared, "b/*"))
				createAs(w, "b", "pull", pullTo("wake/pool", "b/*"))
				end := make(chan struct{})
				defer close(end)
				w.Streams.Fail(func(operation, path string) error {
					if operation == c.hangs && strings.HasPrefix(path, "a/") {
						<-end
					}
					return nil
				})
				w.Streams.Write("a/0", "x")
				for round := range 3 { // the first time, and while the others are retried
					synctest.Wait()
					w.Streams.Write("b/1", "x")
					if n := subscriptiontest.WakeEvents(w); n != round+1 {
						t.Fatalf("%d wake events in round %d", n, round)
					}
					w.Finish("b:pull", w.MustClaim("b:pull", "worker"))
					for _, d := range waiting(w) {
						if d.SubscriptionID == "b:hook" {
							d.Answer(false, errEndpoint)
						}
					}
					wantFailing(w, "b:hook")
					time.Sleep(2 * time.Second)
					answer(w, "b:hook")
					time.Sleep(95 * time.Second)
				}
			})
		})
	}
}

func wantFailing(w *subscriptiontest.World, id string) {
	w.T.Helper()
	if !w.MustDescribe(id).Failing() {
		w.T.Fatalf("%s has had no delivery", id)
	}
}
