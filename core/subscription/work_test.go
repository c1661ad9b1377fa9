package subscription_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
)

// A subscription that matches nothing costs the same however many streams and
// subscriptions there are.
func TestANewSubscriptionLooksAtItsOwnStreams(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		for i := range 2000 {
			w.Streams.Write(fmt.Sprintf("room-%d/%d", i%20, i), "x")
		}
		for i := range 20 {
			w.Webhook(fmt.Sprint("s", i), fmt.Sprintf("room-%d/*", i))
		}
		synctest.Wait()
		shown, reads := w.Streams.Shown(), w.Metadata.Reads()
		w.Webhook("other", "other/*")
		if shown, reads = w.Streams.Shown()-shown, w.Metadata.Reads()-reads; shown > 10 || reads > 10 {
			t.Errorf("%d streams and %d records were looked at", shown, reads)
		}
	})
}

// Appends to the streams of a subscription that waits for a worker lead to nothing: the
// worker sees all of it when it comes.
func TestAppendsToABusySubscriptionAreFree(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/**")
		w.Streams.Write("events/a", "x")
		synctest.Wait()
		shown, reads := w.Streams.Shown(), w.Metadata.Reads()
		for i := range 500 {
			w.Streams.Write(fmt.Sprint("events/", i%50), "x")
			synctest.Wait()
		}
		if shown, reads = w.Streams.Shown()-shown, w.Metadata.Reads()-reads; shown+reads != 0 {
			t.Errorf("%d streams and %d records were looked at", shown, reads)
		}
		if c := w.MustClaim("s", "worker"); len(c.Streams) != 51 {
			t.Errorf("the worker sees %d streams", len(c.Streams))
		}
	})
}

// A group's state is replaced by a snapshot, so its appends are reported to nobody.
func TestWhatWasMissedIsFound(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*", "manual")
		w.Deaf = true
		w.Streams.Write("events/a", "12")
		w.Streams.Write("manual", "1")
		w.NoDelivery()
		w.Deaf = false
		w.Feed.Restored()
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/a glob 2\nmanual explicit 1")
	})
}

// A change is made whose outcome nobody learns. What follows from it happens all the
// same: here, the lease of a worker who does not know that it has it ends.
func TestChangesInDoubtHaveTheirConsequences(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "1")
		events := subscriptiontest.WakeEvents(w)
		doubt(w, func() error {
			_, err := w.Claim(context.Background(), "s", "worker", subscription.Terms{})
			return err
		})
		time.Sleep(10 * time.Second)
		if n := subscriptiontest.WakeEvents(w); n != events+1 {
			t.Errorf("%d wake events after the lease, had %d", n, events)
		}
		doubt(w, func() error {
			_, _, err := w.Create(context.Background(), "s2", subscriptiontest.BaseURL, webhookTo("https://worker.example/hook", "events/*"))
			return err
		})
		synctest.Wait()
		w.Streams.Write("events/a", "2")
		w.Delivery().Answer(true, nil)
		synctest.Wait()
	})
}

var errDoubt = errors.New("outcome unknown")

// doubt makes a request whose commit succeeds and looks as if it had not.
func doubt(w *subscriptiontest.World, request func() error) {
	w.T.Helper()
	w.Metadata.Fail(func(operation, key string) error {
		if operation == "committed" && strings.HasPrefix(key, "sub/") {
			return errDoubt
		}
		return nil
	})
	w.WantErr(request(), errDoubt)
	w.Metadata.Fail(nil)
}
