package state_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestClaimAckRelease(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		ctx := context.Background()
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		if n := subscriptiontest.WakeEvents(w); n != 1 {
			t.Fatalf("%d wake events", n)
		}
		var event struct {
			Type   string `json:"type"`
			ID     string `json:"subscription_id"`
			Stream string `json:"stream"`
			Gen    int    `json:"generation"`
		}
		w.Check(json.Unmarshal([]byte(w.Streams.Messages("wake/pool")[0]), &event))
		if event.Type != "wake" || event.ID != "s" || event.Stream != "events/a" || event.Gen != 1 {
			t.Errorf("wake event %+v", event)
		}

		c := w.MustClaim("s", "worker-1")
		_, err := w.Claim(ctx, "s", "worker-2", subscription.Terms{})
		held := new(wake.HeldError)
		if !errors.As(err, &held) || held.Holder != "worker-1" || held.Generation != 1 {
			t.Errorf("second claim: %v", err)
		}
		p, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(c, true, w.AckAt("events/a", 3)))
		w.Check(err)
		if p.NextWake {
			t.Error("nothing is pending")
		}
		_, err = w.Claim(ctx, "s", "worker-1", subscription.Terms{})
		w.WantErr(err, wake.ErrNoPending)

		// An append may be claimed before its hint is looked at.
		w.Streams.Write("events/a", "4")
		c = w.MustClaim("s", "worker-1")
		w.Check(w.Release(ctx, "s", subscriptiontest.ReportOf(c, false)))
		if n := subscriptiontest.WakeEvents(w); n < 2 {
			t.Errorf("release with pending work left %d wake events", n)
		}
		w.WantErr(w.Release(ctx, "s", subscriptiontest.ReportOf(c, false)), wake.ErrFenced)
		w.WantLinks("s", "events/a glob 3")
	})
}

func TestAcksAreJudged(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		ctx := context.Background()
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "12345")
		c := w.MustClaim("s", "worker")
		_, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(c, false, w.AckAt("events/a", 3)))
		w.Check(err)
		for _, bad := range []subscription.Ack{
			w.AckAt("events/a", 2), w.AckAt("events/a", 6), w.AckAt("events/b", 1),
			{Stream: "events/a", Offset: "-1"}, {Stream: "events/a", Offset: "now"}, {Stream: "events/a"},
		} {
			_, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(c, true, w.AckAt("events/a", 4), bad))
			w.WantErr(err, wake.ErrInvalidOffset)
		}
		w.WantLinks("s", "events/a glob 3")
		p, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(c, true, w.AckAt("/events/a/", 4)))
		w.Check(err)
		if !p.NextWake {
			t.Error("one byte is pending")
		}
	})
}

// Streams are deleted, and made again, while a worker has them. Its acks of what is gone
// count for nothing, neither for the successor nor against the other acks.
func TestAcksOfStreamsThatAreGone(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		ctx := context.Background()
		w.Pool("s", "events/*", "manual")
		for _, path := range []string{"events/a", "events/b", "events/c", "manual"} {
			w.Streams.Write(path, "12345")
		}
		c := w.MustClaim("s", "worker")
		acks := []subscription.Ack{w.AckAt("events/a", 5), w.AckAt("events/b", 5), w.AckAt("events/c", 5), w.AckAt("manual", 5)}
		for _, path := range []string{"events/b", "events/c", "manual"} {
			w.Streams.Delete(path)
		}
		w.Streams.Write("events/c", "123456789")
		for _, done := range []bool{false, true} {
			p, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(c, done, acks...))
			w.Check(err)
			if p.NextWake != done {
				t.Errorf("next wake %v when done is %v", p.NextWake, done)
			}
		}
		w.WantLinks("s", "events/a glob 5\nevents/c glob 0\nmanual explicit 0")
	})
}

// The offsets of a stream carry other incarnations than its own after a restore, and up to its fork
// point.
func TestAcksOfRestoredStreamsAndForksThatAreGone(t *testing.T) {
	for name, past := range map[string]*stream.OffsetHistory{
		"restored": {To: stream.MaxOffset, Incarnation: 1 << 30},
		"fork":     {To: 5, Incarnation: 1},
	} {
		t.Run(name, func(t *testing.T) {
			subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
				w.Pool("s", "events/*")
				var acks []subscription.Ack
				for _, path := range []string{"events/a", "events/b", "events/c"} {
					w.Streams.Create(path)
					w.Streams.Change(path, func(info *stream.Info) { info.History = past })
					w.Streams.Write(path, "12345")
					acks = append(acks, w.AckAt(path, 5))
				}
				c := w.MustClaim("s", "worker")
				w.Streams.Delete("events/b")
				w.Streams.Delete("events/c")
				w.Streams.Write("events/c", "123456789")
				_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true, acks...))
				w.Check(err)
				w.WantLinks("s", "events/a glob 5\nevents/c glob 0")
			})
		})
	}
}

func TestLeaseExpiryHandsWorkOn(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		ctx := context.Background()
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		c := w.MustClaim("s", "worker-1")
		time.Sleep(9 * time.Second)
		_, err := w.Ack(ctx, "s", subscriptiontest.ReportOf(c, false)) // heartbeat
		w.Check(err)
		before := subscriptiontest.WakeEvents(w)
		time.Sleep(9 * time.Second)
		if n := subscriptiontest.WakeEvents(w); n != before {
			t.Errorf("%d wake events within the lease, had %d", n, before)
		}
		time.Sleep(time.Second)
		if n := subscriptiontest.WakeEvents(w); n != before+1 {
			t.Errorf("%d wake events after the lease, had %d", n, before)
		}
		_, err = w.Ack(ctx, "s", subscriptiontest.ReportOf(c, true))
		w.WantErr(err, wake.ErrFenced)
		if c2 := w.MustClaim("s", "worker-2"); c2.Generation != c.Generation+1 {
			t.Errorf("generation %d after %d", c2.Generation, c.Generation)
		}
	})
}

func TestAClaimWithoutWorkEndsTheWake(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123")
		if n := subscriptiontest.WakeEvents(w); n != 1 {
			t.Fatalf("%d wake events", n)
		}
		w.Streams.Delete("events/a")
		_, err := w.Claim(context.Background(), "s", "worker", subscription.Terms{})
		w.WantErr(err, wake.ErrNoPending)
		w.WantLinks("s", "")
		w.Streams.Write("events/b", "1")
		if n := subscriptiontest.WakeEvents(w); n != 2 {
			t.Errorf("%d wake events: the second wake was lost", n)
		}
	})
}

func TestSynchronousDoneAcknowledgesTheSnapshot(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Streams.Write("events/old", "12345")
		w.Webhook("s", "events/*")
		w.NoDelivery()
		w.Streams.Write("events/new", "123")
		d := w.Delivery()
		if d.CallbackURL != subscriptiontest.BaseURL+"/subscriptions/s/callback" {
			t.Errorf("callback URL %s", d.CallbackURL)
		}
		if len(d.Streams) != 1 || d.Streams[0].Path != "events/new" || !d.Streams[0].Pending {
			t.Errorf("streams %+v", d.Streams)
		}
		w.Streams.Write("events/new", "4") // after the snapshot
		d.Answer(true, nil)
		next := w.Delivery()
		w.WantLinks("s", "events/new glob 3\nevents/old glob 5")
		if next.Generation != 2 || next.WakeID == d.WakeID {
			t.Errorf("next wake is %d %s", next.Generation, next.WakeID)
		}
		next.Answer(true, nil)
		w.NoDelivery()
		w.WantLinks("s", "events/new glob 4\nevents/old glob 5")
	})
}
