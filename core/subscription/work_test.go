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
)

// A subscription that matches nothing costs the same however many streams and
// subscriptions there are.
func TestANewSubscriptionLooksAtItsOwnStreams(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range 2000 {
			w.streams.Write(fmt.Sprintf("room-%d/%d", i%20, i), "x")
		}
		for i := range 20 {
			w.webhook(fmt.Sprint("s", i), fmt.Sprintf("room-%d/*", i))
		}
		synctest.Wait()
		shown, reads := w.streams.Shown(), w.metadata.Reads()
		w.webhook("other", "other/*")
		if shown, reads = w.streams.Shown()-shown, w.metadata.Reads()-reads; shown > 10 || reads > 10 {
			t.Errorf("%d streams and %d records were looked at", shown, reads)
		}
	})
}

// Streams beyond the limit of links are looked at when something happens to them, and
// not again and again.
func TestStreamsBeyondTheLimitAreLeftAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.Close()
		w.limits = subscription.Limits{Links: 2}
		w.start()
		w.webhook("s", "events/*")
		for i := range 10 {
			w.streams.Write(fmt.Sprint("events/", i), "x")
		}
		synctest.Wait()
		if n := w.streams.Shown(); n > 100 {
			t.Errorf("%d streams were looked at", n)
		}
		w.delivery().Answer(true, nil)
	})
}

// Appends to the streams of a subscription that waits for a worker lead to nothing: the
// worker sees all of it when it comes.
func TestAppendsToABusySubscriptionAreFree(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/**")
		w.streams.Write("events/a", "x")
		synctest.Wait()
		shown, reads := w.streams.Shown(), w.metadata.Reads()
		for i := range 500 {
			w.streams.Write(fmt.Sprint("events/", i%50), "x")
			synctest.Wait()
		}
		if shown, reads = w.streams.Shown()-shown, w.metadata.Reads()-reads; shown+reads != 0 {
			t.Errorf("%d streams and %d records were looked at", shown, reads)
		}
		if c := w.claim("s", "worker"); len(c.Streams) != 51 {
			t.Errorf("the worker sees %d streams", len(c.Streams))
		}
	})
}

// A group's state is replaced by a snapshot, so its appends are reported to nobody.
func TestWhatWasMissedIsFound(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "events/*", "manual")
		w.deaf = true
		w.streams.Write("events/a", "12")
		w.streams.Write("manual", "1")
		w.noDelivery()
		w.deaf = false
		w.feed.Restored()
		w.delivery().Answer(true, nil)
		synctest.Wait()
		w.wantLinks("s", "events/a glob 2\nmanual explicit 1")
	})
}

// A change is made whose outcome nobody learns. What follows from it happens all the
// same: here, the lease of a worker who does not know that it has it ends.
func TestChangesInDoubtHaveTheirConsequences(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		w.streams.Write("events/a", "1")
		events := wakeEvents(w)
		w.doubt(func() error {
			_, err := w.Claim(context.Background(), "s", "worker", subscription.Terms{})
			return err
		})
		time.Sleep(10 * time.Second)
		if n := wakeEvents(w); n != events+1 {
			t.Errorf("%d wake events after the lease, had %d", n, events)
		}
		w.doubt(func() error {
			_, _, err := w.Create(context.Background(), "s2", base, webhookTo("https://worker.example/hook", "events/*"))
			return err
		})
		synctest.Wait()
		w.streams.Write("events/a", "2")
		w.delivery().Answer(true, nil)
		synctest.Wait()
	})
}

var errDoubt = errors.New("outcome unknown")

// doubt makes a request whose commit succeeds and looks as if it had not.
func (w *world) doubt(request func() error) {
	w.t.Helper()
	w.metadata.Fail(func(operation, key string) error {
		if operation == "committed" && strings.HasPrefix(key, "sub/") {
			return errDoubt
		}
		return nil
	})
	w.wantErr(request(), errDoubt)
	w.metadata.Fail(nil)
}
