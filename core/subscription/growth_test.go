package subscription_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestAGroupRefusesLinksBeforeItsCheckpointsFail(t *testing.T) {
	if subscription.MaxStored > coldobject.MaxData*7/8 {
		t.Fatal("the limit leaves too little of an object to entries that grow")
	}
	subscriptiontest.InJobs(t, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		j.Pool("empty", "others/*")
		j.Add(5)
		synctest.Wait()
		j.Metadata.SetStored(subscription.MaxStored)
		_, _, err := j.Create(t.Context(), "new", subscriptiontest.BaseURL, wake.Config{Type: wake.PullWake, Pattern: "x/*", WakeStream: "wake/pool"})
		j.WantErr(err, subscription.ErrLimit)
		j.WantErr(j.AddStreams(t.Context(), "s", []string{"named"}), subscription.ErrLimit)
		j.Streams.Write("others/first", "x")
		synctest.Wait()
		if d := j.MustDescribe("empty"); d.Links != 0 || d.Failure() != wake.StreamLimit {
			t.Errorf("%d links, and the failure %q", d.Links, d.Failure())
		}
		j.Drain()
		j.Check(j.Delete(t.Context(), "empty"))

		j.Add(5)
		synctest.Wait()
		j.Metadata.SetStored(0)
		time.Sleep(2 * time.Minute)
		j.Drain()
		j.WantDoneOnce(10)
	})
}

func TestRepeatedUseLeavesNothingInASubscription(t *testing.T) {
	for name, round := range map[string]func(j *subscriptiontest.Jobs, i int){
		"acks": func(j *subscriptiontest.Jobs, _ int) {
			j.Streams.Write("jobs/a", "x")
			j.Work()
		},
		"expired leases": func(j *subscriptiontest.Jobs, _ int) {
			j.Streams.Write("jobs/a", "x")
			synctest.Wait()
			j.MustClaim("s", "worker")
			time.Sleep(time.Until(time.UnixMilli(j.MustDescribe("s").Deadline)) + 2*time.Minute)
		},
		"appends to an unclaimed wake": func(j *subscriptiontest.Jobs, _ int) {
			j.Streams.Write("jobs/a", "x")
			if events := subscriptiontest.WakeEvents(j.World); events != 1 {
				j.T.Fatalf("%d wake events", events)
			}
		},
		"deleted streams": func(j *subscriptiontest.Jobs, i int) {
			j.Streams.Write(subscriptiontest.JobPath(i), "x")
			j.Work()
			j.Streams.Delete(subscriptiontest.JobPath(i))
		},
		"removed names": func(j *subscriptiontest.Jobs, i int) {
			j.Check(j.AddStreams(j.T.Context(), "s", []string{fmt.Sprint("named", i)}))
			synctest.Wait()
			j.Check(j.RemoveStream(j.T.Context(), "s", fmt.Sprint("named", i)))
		},
		"deleted subscriptions": func(j *subscriptiontest.Jobs, i int) {
			j.Pool(fmt.Sprint("other", i), "others/*", "named")
			synctest.Wait()
			j.Check(j.Delete(j.T.Context(), fmt.Sprint("other", i)))
		},
	} {
		subscriptiontest.InJobs(t, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
			j.Pool("s", "jobs/*")
			var memory [2]int64
			var reads [2]int // of metadata and of streams, in one round
			done := 0
			for size, rounds := range []int{10, 60} {
				before := j.Metadata.Reads() + j.Streams.Shown()
				for range rounds {
					round(j, done)
					synctest.Wait()
					done++
				}
				memory[size], _ = j.Metadata.Memory("")
				reads[size] = (j.Metadata.Reads() + j.Streams.Shown() - before) / rounds
			}
			t.Logf("%s: %v bytes, %v reads", name, memory, reads)
			if memory[1] > memory[0]+64 || reads[1] > reads[0]+2 {
				t.Errorf("%s: %v bytes, %v reads", name, memory, reads)
			}
		})
	}
}
