package state_test

import (
	"context"
	"testing"
	"testing/synctest"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestExplicitAndGlobLinks(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		ctx := context.Background()
		w.Streams.Write("events/a", "123")
		w.Streams.Write("manual/b", "12")
		w.Webhook("s", "events/*", "events/a", "later")
		w.WantLinks("s", "events/a explicit 3\nlater explicit 0")
		w.Check(w.AddStreams(ctx, "s", []string{"/manual/b/", "events/a"}))
		w.Check(w.AddStreams(ctx, "s", []string{"manual/b"}))
		w.WantLinks("s", "events/a explicit 3\nlater explicit 0\nmanual/b explicit 2")
		for range 2 {
			w.Check(w.RemoveStream(ctx, "s", "manual/b"))
			w.Check(w.RemoveStream(ctx, "s", "events/a"))
			w.WantLinks("s", "events/a glob 3\nlater explicit 0")
		}
		w.Streams.Write("manual/b", "3")
		w.NoDelivery()
		w.Streams.Write("later", "1")
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantErr(w.AddStreams(ctx, "s", []string{"__ds/x"}), wake.ErrInvalid)
		w.WantErr(w.AddStreams(ctx, "none", []string{"x"}), subscription.ErrNotFound)
		w.WantErr(w.RemoveStream(ctx, "none", "x"), subscription.ErrNotFound)
	})
}

func TestGoneStreamsLoseTheLinksOfThePattern(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*", "manual")
		w.Streams.Write("events/a", "123")
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.Streams.Write("manual", "1")
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.Streams.Delete("events/a")
		w.Streams.Delete("manual")
		synctest.Wait()
		w.WantLinks("s", "manual explicit 1")
		w.Streams.Write("events/a", "1") // a new stream under the old path
		w.Delivery().Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/a glob 1\nmanual explicit 1")
	})
}

// A stream that is named is deleted and made again, with less in it than was
// acknowledged before. The subscription is woken, whether it saw both or only what came
// of it, and a pattern that selects the stream as well changes nothing.
func TestANamedStreamThatIsMadeAgainIsFollowed(t *testing.T) {
	for _, pattern := range []string{"", "other/*", "manual/*"} {
		subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
			w.Webhook("s", pattern, "manual/a")
			w.Streams.Write("manual/a", "1234")
			w.Delivery().Answer(true, nil)
			synctest.Wait()
			for _, pause := range []func(){synctest.Wait, func() {}} {
				w.Streams.Delete("manual/a")
				pause()
				w.Streams.Write("manual/a", "12")
				d := w.Delivery()
				if s := d.Streams[0]; s.Acked != w.Streams.Offset(s.Path, 0) || s.Tail != w.Streams.Offset(s.Path, 2) {
					t.Errorf("view %+v", s)
				}
				d.Answer(true, nil)
				synctest.Wait()
				w.WantLinks("s", "manual/a explicit 2")
			}
		})
	}
}

func TestASuccessorIsNotTakenForItsPredecessor(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Streams.Write("events/a", "123")
		w.Webhook("s", "events/*")
		w.Close()
		w.Streams.Delete("events/a")
		w.Streams.Write("events/a", "1")
		w.Start()
		d := w.Delivery()
		if s := d.Streams[0]; s.Acked != w.Streams.Offset("events/a", 0) || s.Tail != w.Streams.Offset("events/a", 1) {
			t.Errorf("view %+v", s)
		}
		d.Answer(true, nil)
		synctest.Wait()
		w.WantLinks("s", "events/a glob 1")
	})
}
