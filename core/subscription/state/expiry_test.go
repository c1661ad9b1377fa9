package state_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
)

// expiringJob writes a stream of three bytes whose deadline is in ten seconds.
func expiringJob(w *subscriptiontest.World, path string) {
	w.Streams.Write(path, "123")
	w.Streams.Change(path, func(info *stream.Info) { info.Expiry.ExpiresAt = time.Now().UnixMilli() + 10_000 })
}

func TestDataThatExpiresBeforeItsAckIsSkippedOnce(t *testing.T) {
	type world = subscriptiontest.World
	const job = "jobs/a"
	wake := func(w *world) { w.Streams.Write("jobs/first", "x"); synctest.Wait() }
	nothing := func(*world) {}
	for name, test := range map[string]struct {
		before, during, after func(*world)
		want                  uint64
	}{
		"that caused the wake":   {nothing, nothing, nothing, 3},
		"created during a wake":  {wake, nothing, nothing, 3},
		"created during a lease": {func(w *world) { wake(w); w.MustClaim("s", "dies") }, nothing, nothing, 3},
		"appended during a wake": {nothing, func(w *world) { w.Streams.Write(job, "45") }, nothing, 5},
		"after a restart":        {wake, func(w *world) { w.Restart(0) }, nothing, 3},
		"partly trimmed":         {nothing, func(w *world) { w.Trim(job, 1); w.MustClaim("s", "dies") }, nothing, 3},
		"created again":          {nothing, nothing, func(w *world) { w.Streams.Write(job, "new") }, 3},
		"acknowledged":           {nothing, func(w *world) { w.Finish("s", w.MustClaim("s", "worker")) }, nothing, 0},
		"deleted in time":        {nothing, func(w *world) { w.Streams.Delete(job) }, nothing, 0},
		"whose deadline moved": {nothing, func(w *world) {
			w.Streams.Change(job, func(info *stream.Info) { info.Expiry.ExpiresAt += 60_000 })
		}, nothing, 0},
	} {
		for kind, explicit := range map[string][]string{"by pattern": nil, "by name": {job}} {
			t.Run(name+" "+kind, func(t *testing.T) {
				subscriptiontest.InWorld(t, func(w *world) {
					w.Pool("s", "jobs/*", explicit...)
					synctest.Wait()
					test.before(w)
					expiringJob(w, job)
					time.Sleep(3 * time.Second)
					test.during(w)
					time.Sleep(7 * time.Second)
					w.Streams.Delete(job)
					test.after(w)
					time.Sleep(10 * time.Minute)
					wantSkipped(w, "s", test.want)
				})
			})
		}
	}
}

func TestWorkersLearnOfTheExpiryOfStreamsThatAreNotRunning(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{LeaseTTL: new(int64(60_000))}, func(h *subscriptiontest.Holder) {
		expiringJob(h.World, "jobs/running")
		expiringJob(h.World, "jobs/waiting")
		h.List()
		h.List(h.Running("jobs/running", 0))
		time.Sleep(10 * time.Second)
		h.Streams.Delete("jobs/running")
		h.Streams.Delete("jobs/waiting")
		for _, want := range [][]subscription.Loss{{{Path: "jobs/waiting", Bytes: 3}}, nil} {
			if got := h.Send(subscription.Report{List: true}).Expired; !slices.Equal(got, want) {
				t.Errorf("the list reports %v, want %v", got, want)
			}
		}
		wantSkipped(h.World, "s", 6)

		expiringJob(h.World, "jobs/unclaimed")
		h.Streams.Write("jobs/other", "x")
		h.Send(subscription.Report{Done: true})
		time.Sleep(10 * time.Second)
		h.Streams.Delete("jobs/unclaimed")
		if got := h.MustClaim("s", "next").Expired; !slices.Equal(got, []subscription.Loss{{Path: "jobs/unclaimed", Bytes: 3}}) {
			t.Errorf("the claim reports %v", got)
		}
	})
}

func TestDataThatExpiresWhileAWebhookFailsIsSkipped(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "jobs/*")
		expiringJob(w, "jobs/a")
		w.Delivery() // and no answer
		time.Sleep(10 * time.Second)
		w.Streams.Delete("jobs/a")
		time.Sleep(10 * time.Minute)
		wantSkipped(w, "s", 3)
	})
}
