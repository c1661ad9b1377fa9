package subscription_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// smallMemory holds some hundred links.
const smallMemory = 64 << 10

func wantMemoryWithin(w *subscriptiontest.World, limit int64) {
	w.T.Helper()
	synctest.Wait()
	if used, _ := w.Metadata.Memory(""); used > limit {
		w.T.Fatalf("subscriptions take %d bytes, and may take %d", used, limit)
	}
}

func TestConcurrentRequestsKeepToTheMemory(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Memory: smallMemory}, func(j *subscriptiontest.Jobs) {
		long := strings.Repeat("n", 1000)
		for i := range 5 {
			j.Streams.Create(fmt.Sprint("jobs/", long, i))
		}
		config := wake.Config{Type: wake.PullWake, Pattern: "jobs/*", WakeStream: "wake/pool"}
		j.MustCreate("s", config)
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				if _, _, err := j.Create(j.T.Context(), fmt.Sprint("s", i), subscriptiontest.BaseURL, config); err != nil {
					j.WantErr(err, subscription.ErrLimit)
				}
			})
			all.Go(func() {
				if err := j.AddStreams(j.T.Context(), "s", []string{fmt.Sprint(long, i)}); err != nil {
					j.WantErr(err, subscription.ErrLimit)
				}
			})
		}
		all.Wait()
		wantMemoryWithin(j.World, smallMemory*3/4)

		for i := range 20 {
			j.Check(j.Delete(j.T.Context(), fmt.Sprint("s", i)))
		}
		j.Check(j.Delete(j.T.Context(), "s"))
		wantMemoryWithin(j.World, 0)
		j.MustCreate("later", config)
	})
}

func TestStreamsThatAPatternFindsWaitForMemory(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{Memory: smallMemory}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		j.Add(800)
		wantMemoryWithin(j.World, smallMemory)
		j.WantFailure(wake.StreamLimit)
		j.Drain()
		j.WantDoneOnce(800)
		j.WantFailure("")
	})
}

func TestWorkGoesOnWhenSubscriptionsExceedTheMemory(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		j.Limits.Memory = 1 << 10
		j.Restart(0)
		j.Add(50)
		if links := j.MustDescribe("s").Links; links != 1 {
			t.Errorf("the subscription has %d links", links)
		}
		j.Drain()
		j.WantDoneOnce(50)
	})
}

// A delivery's slots are counted by the length of its paths.
func TestAWebhookRequestDoesNotInflatePaths(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Webhook("s", "events/*")
		path := "events/" + strings.Repeat("<&>", 300)
		w.Streams.Write(path, "x")
		d := w.Delivery()
		if d.Streams[0].Path != path || len(d.Body) > 2*len(path) {
			t.Errorf("a path of %d bytes makes a body of %d", len(path), len(d.Body))
		}
		d.Answer(true, nil)
	})
}

// The paths that wait exceed their memory too, so they are dropped and listed again.
func TestNoJobIsLostWhileItsLinkWaitsForMemory(t *testing.T) {
	for seed := range uint64(2) {
		subscriptiontest.InJobs(t, subscription.Limits{Memory: 16 << 10}, func(j *subscriptiontest.Jobs) {
			random := rand.New(rand.NewPCG(seed, 0))
			j.Pool("s", "jobs/*")
			for range 20 {
				switch random.IntN(6) {
				case 0:
					j.Restart(time.Second)
				case 1:
					j.Feed.Restored()
				case 2:
					j.Work()
				case 3:
					synctest.Wait()
					if c, err := j.Claim(j.T.Context(), "s", "worker", subscription.Terms{}); err == nil {
						j.Add(random.IntN(80))
						j.Record(c.Streams)
						j.Finish("s", c)
					}
				default:
					j.Add(random.IntN(80))
				}
			}
			j.Drain()
			j.WantDoneOnce(j.Created)
			j.WantFailure("")
		})
	}
}

func TestInheritedSubscriptionsGrowUpToTwiceTheMemory(t *testing.T) {
	subscriptiontest.InJobs(t, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		for i := range 20 {
			j.Pool(fmt.Sprint("other", i), "others/*")
		}
		j.Pool("s", "jobs/*")
		j.Limits.Memory = smallMemory
		restart := func() {
			j.Restart(0)
			used, _ := j.Metadata.Memory("")
			j.Inherit(used)
		}
		restart()
		j.Add(15)
		if links := j.MustDescribe("s").Links; links != 15 {
			t.Errorf("the subscription has %d links, want 15", links)
		}
		j.Check(j.AddStreams(j.T.Context(), "s", []string{"named"}))
		j.Pool("new", "jobs/*")
		for range 6 {
			restart()
			j.Add(100)
		}
		wantMemoryWithin(j.World, 2*smallMemory)
	})
}
