package state_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
)

func wantSkipped(w *subscriptiontest.World, id string, total uint64) {
	w.T.Helper()
	if described, counted := w.MustDescribe(id).Skipped, w.Stats().Skipped; described != total || counted != int64(total) {
		w.T.Errorf("the subscription has skipped %d bytes, and the node %d; want %d", described, counted, total)
	}
}

func TestWorkersLearnOfTrimmedDataUntilTheyAcknowledge(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "123456789")
		synctest.Wait()
		w.Trim("events/a", 4)
		if d := w.MustDescribe("s"); d.Skipped != 4 || *d.Work != (subscription.Work{Streams: 1, Bytes: 5, Since: time.Now().UnixMilli()}) {
			t.Errorf("without a worker: %d bytes skipped, %+v", d.Skipped, d.Work)
		}
		time.Sleep(time.Minute)
		wantSkipped(w, "s", 4)
		w.WantCursor(w.MustClaim("s", "dies").Streams[0], 4, 4)
		w.Trim("events/a", 6)
		time.Sleep(time.Minute)
		c := w.MustClaim("s", "next")
		w.WantCursor(c.Streams[0], 6, 6)

		w.Trim("events/a", 8) // the worker has read them
		_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true, w.AckAt("events/a", 8)))
		w.Check(err)
		w.WantCursor(w.MustClaim("s", "next").Streams[0], 8, 0)
		wantSkipped(w, "s", 6)
	})
}

func TestAWorkerIsWokenOnceForAStreamThatHasNothingLeft(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		w.Deaf = true // so that the stream is trimmed before it is linked
		w.Streams.Write("events/a", "123")
		w.Trim("events/a", 3)
		w.Restart(0)
		c := w.MustClaim("s", "worker")
		w.WantCursor(c.Streams[0], 3, 3)
		if p, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true)); p.NextWake || err != nil {
			t.Errorf("another wake follows: %v, %v", p.NextWake, err)
		}
		if d := w.MustDescribe("s"); d.Skipped != 3 || *d.Work != (subscription.Work{}) {
			t.Errorf("%d bytes skipped, %+v", d.Skipped, d.Work)
		}
	})
}

func TestSkippedBytesCanOutlastALease(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Streams.Write("jobs/trimmed", "xy")
		h.Trim("jobs/trimmed", 2)
		h.WantList("jobs/trimmed")
		if !h.Send(subscription.Report{Done: true, KeepSkipped: true}).NextWake {
			t.Fatal("no wake follows for the skipped bytes")
		}
		h = h.Hold(subscription.Terms{})
		h.WantCursor(h.Lease.Streams[1], 2, 2)
		if h.Send(subscription.Report{Done: true, KeepSkipped: true, Acks: []subscription.Ack{h.AckAt("jobs/trimmed", 2)}}).NextWake {
			t.Error("a wake follows after their ack")
		}
	})
}

func TestWebhooksLearnOfTrimmedData(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Streams.Write("events/a", "12345")
		first := w.Delivery()
		w.Trim("events/a", 2)
		first.Answer(false, errors.New("down"))
		time.Sleep(2 * time.Second)
		w.WantCursor(w.Delivery().Streams[0], 2, 2)
		wantSkipped(w, "s", 2)
	})
}

func TestCursorsThatStayReadableSkipNothing(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		w.Streams.Write("events/a", "12345")
		w.Streams.Change("events/a", func(info *stream.Info) { info.First, info.Snapshot = 2, &stream.Published{At: 2} })
		w.WantCursor(w.MustClaim("s", "worker").Streams[0], 0, 0)
		wantSkipped(w, "s", 0)
	})
}

func TestTheAgeOfWorkBeginsAgainWithProgress(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "events/*")
		began := time.Now().UnixMilli()
		w.Streams.Write("events/a", "123")
		time.Sleep(time.Hour)
		w.Check(w.Release(w.T.Context(), "s", subscriptiontest.ReportOf(w.MustClaim("s", "worker"), false)))
		c := w.MustClaim("s", "worker")
		if d := w.MustDescribe("s"); d.Work.Since != began || d.Holder != "worker" {
			t.Errorf("%+v, held by %q", d.Work, d.Holder)
		}
		w.Streams.Write("events/a", "4")
		_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, true, w.AckAt("events/a", 3)))
		if d := w.MustDescribe("s"); err != nil || d.Work.Since != time.Now().UnixMilli() {
			t.Errorf("%+v, %v", d.Work, err)
		}
	})
}

func TestAWakeEndsOnlyTheReportsOfSkippedBytesThatItHasShown(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		w.Close()
		paths := w.WriteLong()
		for _, path := range paths {
			w.Streams.Change(path, func(info *stream.Info) { info.First = info.Tail })
		}
		w.Start()
		skipped := uint64(0)
		for range 3 {
			d := w.Delivery()
			for _, s := range d.Streams {
				skipped += s.Skipped
			}
			_, err := w.Callback(t.Context(), "s", subscriptiontest.Callback(d, true))
			w.Check(err)
			d.Answer(false, nil)
		}
		if w.NoDelivery(); skipped != uint64(len(paths)) {
			t.Errorf("%d of %d skipped bytes were reported", skipped, len(paths))
		}
	})
}
