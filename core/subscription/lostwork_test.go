package subscription_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/feature"
	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

func (w *world) trim(path string, first uint64) {
	w.streams.Change(path, func(info *stream.Info) { info.First = first })
}

func (w *world) wantCursor(got subscription.StreamView, position, skipped uint64) {
	w.t.Helper()
	if got.Acked != w.streams.Offset(got.Path, position) || got.Skipped != skipped || !got.Pending {
		w.t.Errorf("%+v, want position %d after %d skipped bytes", got, position, skipped)
	}
}

func (w *world) wantSkipped(id string, total uint64) {
	w.t.Helper()
	if described, counted := w.describe(id).Skipped, w.Stats().Skipped; described != total || counted != int64(total) {
		w.t.Errorf("the subscription has skipped %d bytes, and the node %d; want %d", described, counted, total)
	}
}

func TestAnUnclaimedWakeIsWrittenAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		w.streams.Write("events/a", "123")
		for i, seconds := range []time.Duration{30, 60, 120, 240, 480, 960, 1920, 3600, 3600} {
			time.Sleep(seconds*time.Second - time.Millisecond)
			early := wakeEvents(w)
			if time.Sleep(time.Millisecond); early != i+1 || wakeEvents(w) != i+2 {
				t.Fatalf("%d events before and %d after %d s, want %d and one more", early, wakeEvents(w), seconds, i+1)
			}
		}
		events := w.streams.Messages("wake/pool")
		if last := events[len(events)-1]; !strings.Contains(last, `"generation":1,`) {
			t.Errorf("the last event is %s", last)
		}
		_, err := w.Ack(w.t.Context(), "s", report(w.claim("s", "worker"), true, w.ack("events/a", 3)))
		w.check(err)
		if time.Sleep(2 * time.Hour); wakeEvents(w) != len(events) {
			t.Errorf("%d events follow the claim", wakeEvents(w)-len(events))
		}
		w.streams.Write("events/a", "4")
		if time.Sleep(30 * time.Second); wakeEvents(w) != len(events)+2 {
			t.Errorf("the next wake has %d events after 30 s", wakeEvents(w)-len(events))
		}
	})
}

func TestWorkersLearnOfTrimmedDataUntilTheyAcknowledge(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		w.streams.Write("events/a", "123456789")
		synctest.Wait()
		w.trim("events/a", 4)
		if d := w.describe("s"); d.Skipped != 4 || *d.Work != (subscription.Work{Streams: 1, Bytes: 5, Since: time.Now().UnixMilli()}) {
			t.Errorf("without a worker: %d bytes skipped, %+v", d.Skipped, d.Work)
		}
		time.Sleep(time.Minute)
		w.wantSkipped("s", 4)
		w.wantCursor(w.claim("s", "dies").Streams[0], 4, 4)
		w.trim("events/a", 6)
		time.Sleep(time.Minute)
		c := w.claim("s", "next")
		w.wantCursor(c.Streams[0], 6, 6)

		w.trim("events/a", 8) // the worker has read them
		_, err := w.Ack(w.t.Context(), "s", report(c, true, w.ack("events/a", 8)))
		w.check(err)
		w.wantCursor(w.claim("s", "next").Streams[0], 8, 0)
		w.wantSkipped("s", 6)
	})
}

func TestAWorkerIsWokenOnceForAStreamThatHasNothingLeft(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		w.deaf = true // so that the stream is trimmed before it is linked
		w.streams.Write("events/a", "123")
		w.trim("events/a", 3)
		w.restart(0)
		c := w.claim("s", "worker")
		w.wantCursor(c.Streams[0], 3, 3)
		if p, err := w.Ack(w.t.Context(), "s", report(c, true)); p.NextWake || err != nil {
			t.Errorf("another wake follows: %v, %v", p.NextWake, err)
		}
		if d := w.describe("s"); d.Skipped != 3 || *d.Work != (subscription.Work{}) {
			t.Errorf("%d bytes skipped, %+v", d.Skipped, d.Work)
		}
	})
}

func TestSkippedBytesCanOutlastALease(t *testing.T) {
	holding(t, subscription.Limits{}, subscription.Terms{}, func(h *holder) {
		h.streams.Write("jobs/trimmed", "xy")
		h.trim("jobs/trimmed", 2)
		h.wantList("jobs/trimmed")
		if !h.send(subscription.Report{Done: true, KeepSkipped: true}).NextWake {
			t.Fatal("no wake follows for the skipped bytes")
		}
		h = h.hold(subscription.Terms{})
		h.wantCursor(h.lease.Streams[1], 2, 2)
		if h.send(subscription.Report{Done: true, KeepSkipped: true, Acks: []subscription.Ack{h.ack("jobs/trimmed", 2)}}).NextWake {
			t.Error("a wake follows after their ack")
		}
	})
}

func TestWebhooksLearnOfTrimmedData(t *testing.T) {
	inWorld(t, func(w *world) {
		w.webhook("s", "events/*")
		w.streams.Write("events/a", "12345")
		first := w.delivery()
		w.trim("events/a", 2)
		first.Answer(false, errors.New("down"))
		time.Sleep(2 * time.Second)
		w.wantCursor(w.delivery().Streams[0], 2, 2)
		w.wantSkipped("s", 2)
	})
}

func TestCursorsThatStayReadableSkipNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		w.streams.Write("events/a", "12345")
		w.streams.Change("events/a", func(info *stream.Info) { info.First, info.Snapshot = 2, &stream.Published{At: 2} })
		w.wantCursor(w.claim("s", "worker").Streams[0], 0, 0)
		w.wantSkipped("s", 0)
	})
}

func TestLinksKeepTheirFormatUntilAllMembersKnowSkippedBytes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.metadata.SetFeatureVersion(feature.Applications)
		w.pool("s", "events/*")
		w.streams.Write("events/a", "12345")
		synctest.Wait()
		w.trim("events/a", 2)
		w.wantCursor(w.claim("s", "worker").Streams[0], 2, 2)
		if record, _, _ := w.metadata.Get(w.t.Context(), "", "link/s/events/a"); record[0] != 2 {
			t.Errorf("the link has version %d", record[0])
		}
	})
}

func TestTheAgeOfWorkBeginsAgainWithProgress(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		began := time.Now().UnixMilli()
		w.streams.Write("events/a", "123")
		time.Sleep(time.Hour)
		w.check(w.Release(w.t.Context(), "s", report(w.claim("s", "worker"), false)))
		c := w.claim("s", "worker")
		if d := w.describe("s"); d.Work.Since != began || d.Holder != "worker" {
			t.Errorf("%+v, held by %q", d.Work, d.Holder)
		}
		w.streams.Write("events/a", "4")
		_, err := w.Ack(w.t.Context(), "s", report(c, true, w.ack("events/a", 3)))
		if d := w.describe("s"); err != nil || d.Work.Since != time.Now().UnixMilli() {
			t.Errorf("%+v, %v", d.Work, err)
		}
	})
}

func TestTheBacklogHasStreamsThatAreNotLinkedYet(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "events/*")
		for _, path := range []string{"events/a", "events/b", "events/c"} {
			w.streams.Write(path, "123")
			synctest.Wait()
		}
		w.trim("events/c", 2)
		if d := w.describe("s"); d.Work.Streams != 3 || d.Work.Bytes != 7 || d.Skipped != 2 {
			t.Errorf("%+v, %d bytes skipped", d.Work, d.Skipped)
		}
	})
}

func TestReportsHaveALimit(t *testing.T) {
	inWorld(t, func(w *world) {
		const seconds = 3
		w.pool("s", "events/*")
		w.streams.Write("events/a", "123")
		stale := w.claim("s", "earlier")
		w.check(w.Release(w.t.Context(), "s", report(stale, false)))
		c := w.claim("s", "worker")
		for range 2 * subscription.ReportBurst {
			_, err := w.Ack(w.t.Context(), "s", report(stale, false))
			w.wantErr(err, wake.ErrFenced)
		}
		began := time.Now()
		// Reports that are sent one at a time wait.
		for range subscription.ReportBurst + seconds*subscription.ReportsPerSecond - 1 {
			_, err := w.Ack(w.t.Context(), "s", report(c, false))
			w.check(err)
		}
		if took := time.Since(began).Round(time.Second); took != seconds*time.Second {
			t.Errorf("they took %v", took)
		}

		var refused atomic.Int64
		var flood sync.WaitGroup
		for range 2 * subscription.ReportsPerSecond {
			flood.Go(func() {
				if _, err := w.Ack(w.t.Context(), "s", report(c, false)); errors.Is(err, subscription.ErrTooFast) {
					refused.Add(1)
				}
			})
		}
		synctest.Wait()
		began = time.Now()
		if _, err := w.Ack(w.t.Context(), "s", report(c, true, w.ack("events/a", 3))); err != nil || time.Since(began) > 0 || refused.Load() < subscription.ReportsPerSecond-1 {
			t.Errorf("done took %v beside %d refusals: %v", time.Since(began), refused.Load(), err)
		}
		flood.Wait()
	})
}

func TestATimelyRenewalDoesNotWait(t *testing.T) {
	inWorld(t, func(w *world) {
		w.streams.Create("wake/pool")
		w.create("s", wake.Config{Type: wake.PullWake, Pattern: "events/*", WakeStream: "wake/pool", LeaseTTL: 1000})
		w.streams.Write("events/a", "123")
		c := w.claim("s", "worker")
		var flood sync.WaitGroup
		// The reports are invalid, so that none renews the lease.
		for range subscription.ReportBurst + subscription.ReportsPerSecond {
			flood.Go(func() { _, _ = w.Ack(w.t.Context(), "s", report(c, false, w.ack("events/a", 9))) })
		}
		time.Sleep(300 * time.Millisecond)
		began := time.Now()
		if _, err := w.Ack(w.t.Context(), "s", report(c, false)); err != nil || time.Since(began) > 0 {
			t.Errorf("the renewal took %v: %v", time.Since(began), err)
		}
		flood.Wait()
	})
}
