package subscription_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
	"ursula/integration/lib/testtier"
)

// Jobs arrive faster than they are done while reads and commits fail, reports are lost and the
// driver restarts. Each is delivered, and none is pending after its ack was confirmed.
func TestNoJobIsLostOrRepeatedWhateverFails(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(30) {
		subscriptiontest.InJobs(t, subscription.Limits{Links: 6, Hints: 5}, func(j *subscriptiontest.Jobs) {
			j.Pool("s", "jobs/*")
			c := &chaos{World: j.World, random: rand.New(rand.NewPCG(seed, 1))}
			if seed%2 == 1 {
				j.Metadata.LagAtRandom(seed)
			}
			j.Metadata.Fail(func(string, string) error { return c.fault(23) })
			j.Streams.Fail(func(string, string) error { return c.fault(17) })
			c.faulty.Store(true)
			confirmed := make(map[string]bool)
			for range 120 {
				switch n := c.random.IntN(10); {
				case n < 3:
					j.Add(c.random.IntN(9))
				case n < 7:
					workUnreliably(j, confirmed)
				case n < 9:
					time.Sleep(time.Duration(c.random.IntN(12)) * time.Second)
				default:
					c.crash()
				}
			}
			c.faulty.Store(false)
			for time.Sleep(2 * time.Minute); j.MustDescribe("s").Phase == wake.Waking; {
				workUnreliably(j, confirmed)
			}
			if j.WantFailure(""); len(j.Done) != j.Created {
				t.Errorf("seed %d: %d of %d jobs were delivered", seed, len(j.Done), j.Created)
			}
		})
	}
}

func workUnreliably(j *subscriptiontest.Jobs, confirmed map[string]bool) {
	c, err := j.Claim(j.T.Context(), "s", "worker", subscription.Terms{})
	if err != nil {
		return
	}
	j.Record(c.Streams)
	var acks []subscription.Ack
	for _, view := range c.Streams {
		if view.Pending && confirmed[view.Path] {
			j.T.Fatalf("%s is pending after its ack", view.Path)
		}
		acks = append(acks, subscription.Ack{Stream: view.Path, Offset: view.Tail})
	}
	if _, err := j.Ack(j.T.Context(), "s", subscriptiontest.ReportOf(c, true, acks...)); err == nil {
		for _, ack := range acks {
			confirmed[ack.Stream] = true
		}
	}
}
