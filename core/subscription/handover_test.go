package subscription_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription/subscriptiontest"
)

// A delivery ends after the leadership has moved. Its outcome counts, and leads to the
// next wake; but that is the other node's, which is told until it has heard, and drives
// it from then on. Two nodes would deliver everything twice.
func TestWhatAnotherNodeDrivesIsHandedOver(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		asked := 0
		w.HandedOver = func(context.Context, string) error {
			if asked++; asked < 3 {
				return errors.New("not elected yet")
			}
			return nil
		}
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "1")
		d := w.Delivery()
		w.Streams.Write("events/a", "2") // after the snapshot
		synctest.Wait()

		w.Metadata.Hide("sub/s") // and Reload has not run yet
		d.Answer(true, nil)
		w.NoDelivery()
		w.WantLinks("s", "events/a glob 1")
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if asked != 3 {
			t.Errorf("the other node was asked %d times, want 3", asked)
		}
		w.Streams.Write("events/a", "3")
		w.NoDelivery()

		w.Metadata.Hide() // now as the other node: it is asked
		w.Check(w.TakeOver(context.Background(), "s"))
		next := w.Delivery()
		if next.Generation != 2 {
			t.Errorf("the wake is %d, want 2", next.Generation)
		}
		next.Answer(true, nil)
		w.NoDelivery()
		w.WantLinks("s", "events/a glob 3")
		w.Streams.Write("events/a", "4") // it follows the streams as well
		w.Delivery().Answer(true, nil)
		synctest.Wait()
	})
}

// A node that hangs is told of many subscriptions, and takes in none. What this node
// drives does not wait for that.
func TestHandingOverHoldsUpNobody(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.HandedOver = func(ctx context.Context, _ string) error {
			<-ctx.Done()
			return ctx.Err()
		}
		var away []string
		for i := range 100 {
			w.Webhook(fmt.Sprint("away-", i), "away/*")
			away = append(away, fmt.Sprint("sub/away-", i))
		}
		w.Webhook("here", "here/*")
		w.Metadata.Hide(away...)
		w.Streams.Write("away/a", "1")
		synctest.Wait()
		w.Streams.Write("here/a", "1")
		if d := w.Delivery(); d.SubscriptionID != "here" {
			t.Errorf("%s is delivered", d.SubscriptionID)
		}
	})
}
