package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestASubscriptionCanStartAtTheBeginning(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Links: 10}, func(j *subscriptiontest.Jobs) {
		j.Add(50)
		j.Streams.Write("named", "x")
		j.Streams.Create("wake/pool")
		config := wake.Config{Type: wake.PullWake, Pattern: "jobs/*", Streams: []string{"named"}, WakeStream: "wake/pool", FromBeginning: true}
		j.MustCreate("s", config)
		j.Drain()
		j.WantDoneOnce(51)
		for _, config.FromBeginning = range []bool{true, false} {
			if _, created, err := j.Create(j.T.Context(), "s", subscriptiontest.BaseURL, config); created || err != nil || j.Work() {
				t.Errorf("a repeated creation has an effect: %v, %v", created, err)
			}
		}
		j.Streams.Write("later", "x")
		if j.Check(j.AddStreams(j.T.Context(), "s", []string{"later"})); j.Work() {
			t.Error("a stream that is added later does not start at its tail")
		}
	})
}

func TestAClaimChoosesTheLengthOfItsLease(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{LeaseTTL: new(int64(200_000))}, func(h *subscriptiontest.Holder) {
		h.Restart(0)
		h.Streams.Write("jobs/a", "x")
		time.Sleep(199 * time.Second)
		h.Send(subscription.Report{})
		if time.Sleep(199 * time.Second); h.Lease.LeaseTTL != 200_000 || h.MustDescribe("s").Holder == "" {
			t.Errorf("a lease of %d ms is over", h.Lease.LeaseTTL)
		}
		time.Sleep(2 * time.Second)
		_, err := h.Claim(h.T.Context(), "s", "worker", subscription.Terms{LeaseTTL: new(int64(0))})
		h.WantErr(err, wake.ErrInvalid)
		if ttl := h.MustClaim("s", "next").LeaseTTL; ttl != 10_000 {
			t.Errorf("the next lease has %d ms", ttl)
		}
	})
}

func TestACloseIsPendingUntilItIsAcknowledged(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		closeEmpty := func(path string) { w.Streams.Create(path); w.Streams.Close(path); synctest.Wait() }
		for i := range 300 { // more than keep their links
			closeEmpty(fmt.Sprint("jobs/old-", i))
		}
		w.Pool("s", "jobs/*")
		closeEmpty("jobs/empty") // before any claim has asked for closes
		w.Streams.Write("jobs/open", "x")
		terms := subscription.Terms{Closes: true}
		h := w.Hold(terms)
		if got := subscriptiontest.PendingPaths(h.Lease.Streams); got != "jobs/empty jobs/open" {
			t.Fatalf("pending: %s", got)
		}
		early := w.AckAt("jobs/open", 1)
		early.Closed = true
		_, err := h.Try(subscription.Report{Acks: []subscription.Ack{early}})
		w.WantErr(err, wake.ErrInvalidOffset)
		if !h.Send(subscription.Report{Acks: []subscription.Ack{w.AckAt("jobs/empty", 0), w.AckAt("jobs/open", 1)}, Done: true}).NextWake {
			t.Error("an ack without closed has ended the stream")
		}
		h = w.Hold(terms)
		h.Send(subscription.Report{Acks: subscriptiontest.Handled(h.Lease.Streams)})
		h.Send(subscription.Report{Acks: []subscription.Ack{w.AckAt("jobs/empty", 0)}, Done: true})

		w.Restart(0)
		if w.MustDescribe("s").Phase != wake.Idle {
			t.Error("woken for a close that was acknowledged")
		}
		if w.Streams.Close("jobs/open"); w.MustDescribe("s").Phase != wake.Waking {
			t.Error("a close causes no wake")
		}
		_, err = w.Claim(w.T.Context(), "s", "knows only the protocol", subscription.Terms{})
		if w.WantErr(err, wake.ErrNoPending); w.MustDescribe("s").Phase != wake.Idle {
			t.Error("a worker is woken for a close that it cannot acknowledge")
		}
	})
}

func TestAnAttemptDescribesTheWorkAtTheCursor(t *testing.T) {
	for name, end := range map[string]func(*subscriptiontest.Holder){
		"ack": func(h *subscriptiontest.Holder) {
			h.Send(subscription.Report{Acks: []subscription.Ack{h.AckAt("jobs/a", 0)}})
		},
		"trim":     func(h *subscriptiontest.Holder) { h.Trim("jobs/a", 1) },
		"replaced": func(h *subscriptiontest.Holder) { h.Streams.Delete("jobs/a"); h.Streams.Write("jobs/a", "x") },
	} {
		subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
			h.Streams.Write("jobs/a", "xy")
			h.WantList("jobs/a")
			failed := subscription.Attempt{Count: 3, Crashes: 1, RetryIn: 1 << 63, Error: "x" + strings.Repeat("é", 200)}
			attempts := []subscription.AttemptAt{h.Attempt("jobs/a", 0, failed), h.Running("jobs/a", 1), h.Running("jobs/none", 0)}
			if p := h.Send(subscription.Report{Attempts: attempts, Done: true}); !slices.Equal(p.Stale, []string{"jobs/a", "jobs/none"}) {
				t.Errorf("stale: %q", p.Stale)
			}
			h.Restart(time.Second)
			h = h.Hold(subscription.Terms{})
			failed.RetryIn, failed.Error = wake.MaxRetry-1000, failed.Error[:255]
			if claimed, described := h.Lease.Streams[0].Attempt, h.MustDescribe("s").Pending[0].Attempt; *claimed != failed || *described != failed {
				t.Errorf("%+v and %+v, want %+v", claimed, described, failed)
			}
			h.WantList("")
			end(h)
			if views := h.List(); len(views) != 1 || views[0].Attempt != nil {
				t.Errorf("%s: %+v", name, views)
			}
		})
	}
}

func TestARetryIsListedWhenItIsDue(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Streams.Write("jobs/a", "x")
		h.WantList("jobs/a")
		pause := h.Attempt("jobs/a", 0, subscription.Attempt{RetryIn: 2000})
		h.WantList("", pause)
		time.Sleep(1999 * time.Millisecond)
		h.WantList("")
		time.Sleep(time.Millisecond)
		h.WantList("jobs/a")

		h.Ahead.Store(int64(12 * time.Hour))
		h.WantList("", pause)
		h.Ahead.Store(0)
		h.WantList("jobs/a")
	})
}

func TestAnAttemptLosesItsErrorWithoutMemory(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Streams.Write("jobs/first", "y")
		h.Limits.Memory, _ = h.Metadata.Memory("")
		h.Restart(0)
		views := h.List(h.Attempt("jobs/first", 1, subscription.Attempt{Count: 2, Error: "boom"}))
		if got := *views[0].Attempt; got != (subscription.Attempt{Count: 2}) {
			t.Errorf("%+v", got)
		}
	})
}

func TestTheLongestWaitingStreamIsListedFirst(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		began := time.Now().UnixMilli()
		for _, path := range []string{"jobs/c", "jobs/b", "jobs/a", "jobs/c"} {
			h.Streams.Write(path, "xy")
			h.List()
			time.Sleep(time.Second)
		}
		h.WantList("jobs/c jobs/b jobs/a")
		h.Send(subscription.Report{Acks: []subscription.Ack{h.AckAt("jobs/c", 2)}})
		h.WantList("jobs/b jobs/a jobs/c")
		h.WantList("jobs/b jobs/c", h.Running("jobs/a", 0))
		var waits []int64
		for _, p := range h.MustDescribe("s").Pending {
			waits = append(waits, p.Since-began)
		}
		if !slices.Equal(waits, []int64{2000, 1000, 4000}) {
			t.Errorf("pending since %v", waits)
		}
		for i := range subscription.MaxListed {
			h.Streams.Write(fmt.Sprint("jobs/", i), "x")
		}
		if views := h.List(); len(views) != subscription.MaxListed || views[0].Path != "jobs/b" {
			t.Errorf("%d streams, from %s", len(views), views[0].Path)
		}
	})
}

func TestAListLeavesRunningStreamsAlone(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		var running []subscription.AttemptAt
		for _, path := range []string{"jobs/deleted", "jobs/replaced", "jobs/trimmed"} {
			h.Streams.Write(path, "xy")
			running = append(running, h.Running(path, 0))
		}
		h.List()
		h.Streams.Delete("jobs/deleted")
		h.Streams.Delete("jobs/replaced")
		h.Streams.Write("jobs/replaced", "x")
		h.Trim("jobs/trimmed", 1)
		for range 2 {
			p := h.Send(subscription.Report{List: true, Attempts: running})
			if len(p.List.Streams) > 0 || !slices.Equal(p.Stale, []string{"jobs/deleted", "jobs/replaced"}) {
				t.Errorf("%+v, stale: %q", p.List.Streams, p.Stale)
			}
		}
		wantSkipped(h.World, "s", 0)
		h.WantList("jobs/replaced jobs/trimmed")
		h.WantLinks("s", "jobs/first glob 1\njobs/replaced glob 0\njobs/trimmed glob 1")
		wantSkipped(h.World, "s", 1)
	})
}

func TestAListCanBeRepeatedAfterALostResponse(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{Links: 5}, subscription.Terms{Closes: true}, func(h *subscriptiontest.Holder) {
		for _, path := range []string{"jobs/deleted", "jobs/replaced", "jobs/retired", "jobs/trimmed"} {
			h.Streams.Write(path, "x")
		}
		h.Streams.Close("jobs/retired")
		r := subscription.Report{Acks: subscriptiontest.Handled(h.List()), List: true}
		h.Streams.Delete("jobs/deleted")
		h.Streams.Delete("jobs/replaced")
		h.Streams.Write("jobs/replaced", "x")
		h.Streams.Write("jobs/trimmed", "yz")
		h.Trim("jobs/trimmed", 2)
		for range 2 {
			views := h.Send(r).List.Streams
			if subscriptiontest.PendingPaths(views) != "jobs/replaced jobs/trimmed" || views[1].Skipped != 1 {
				t.Errorf("%+v", views)
			}
			h.WantLinks("s", "jobs/first glob 1\njobs/replaced glob 0\njobs/trimmed glob 2")
		}
		_, err := h.Try(subscription.Report{Acks: []subscription.Ack{h.AckAt("jobs/trimmed", 4)}})
		h.WantErr(err, wake.ErrInvalidOffset)
	})
}

func TestPausedStreamsHideNoneThatIsDue(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		var pauses []subscription.AttemptAt
		for i := range subscription.MaxListed + 1 {
			h.Streams.Write(subscriptiontest.JobPath(i), "x")
			pauses = append(pauses, h.Attempt(subscriptiontest.JobPath(i), 0, subscription.Attempt{RetryIn: 5000}))
		}
		h.List()
		time.Sleep(time.Second)
		h.Streams.Write("jobs/last", "x")
		h.WantList("jobs/last", pauses...)
		h.WantList("", h.Attempt("jobs/last", 0, subscription.Attempt{RetryIn: 1000}))
		h.WantList("")
		time.Sleep(time.Second)
		h.WantList("jobs/last")
	})
}

func TestAListShowsThatStreamsWaitForRoom(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{Links: 1}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Streams.Write("jobs/a", "x")
		if l := h.Send(subscription.Report{List: true}).List; len(l.Streams) > 0 || l.Failure != wake.StreamLimit {
			t.Errorf("%+v", l)
		}
		h.Streams.Close("jobs/first")
		h.WantList("jobs/a")
		h.WantFailure("")
	})
}

func TestAWakeEventIsNoWork(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "**")
		w.Streams.Write("a", "x")
		h := w.Hold(subscription.Terms{Closes: true})
		h.WantList("a")
		h.Send(subscription.Report{Acks: subscriptiontest.Handled(h.Lease.Streams), Done: true})
		w.Restart(0)
		if time.Sleep(time.Hour); subscriptiontest.WakeEvents(w) != 1 {
			t.Errorf("%d wake events", subscriptiontest.WakeEvents(w))
		}
	})
}
