package state_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
)

// Streams beyond the limit of links are looked at when something happens to them, and
// not again and again.
func TestStreamsBeyondTheLimitAreLeftAlone(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Close()
		w.Limits = subscription.Limits{Links: 2}
		w.Start()
		w.Webhook("s", "events/*")
		for i := range 10 {
			w.Streams.Write(fmt.Sprint("events/", i), "x")
		}
		synctest.Wait()
		if n := w.Streams.Shown(); n > 100 {
			t.Errorf("%d streams were looked at", n)
		}
		w.Delivery().Answer(true, nil)
	})
}
