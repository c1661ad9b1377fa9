package subscription_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// renew gives the next bytes of a stream a new incarnation, which is the same for all streams.
func renew(info *stream.Info) {
	before := &stream.OffsetHistory{To: info.Tail, Incarnation: info.ID}
	info.History = &stream.OffsetHistory{To: stream.MaxOffset, Incarnation: 1 << 40, Before: before}
}

func TestARenewalWakesOnlyForNewBytes(t *testing.T) {
	const finished, growing = 20, 3
	// With so few links, a mark replaces each one as soon as its stream is finished.
	subscriptiontest.InJobs(t, subscription.Limits{Links: 4}, func(j *subscriptiontest.Jobs) {
		path := func(i int) string { return fmt.Sprint("jobs/growing-", i) }
		j.Pool("s", "jobs/*")
		j.Add(finished)
		for i := range growing {
			j.Streams.Write(path(i), "x")
		}
		j.Drain()
		j.WantDoneOnce(finished + growing)

		for i := range growing {
			clear(j.Done)
			j.Restart(0)
			j.Streams.Change(path(i), renew)
			j.Streams.Write(path(i), "y")
			j.Streams.Close(path(i))
			j.Drain()
			if j.WantDoneOnce(1); j.Done[path(i)] != 1 {
				t.Fatalf("after an append to %s, the work was %v", path(i), j.Done)
			}
		}

		clear(j.Done)
		j.Add(finished) // their links take the place of the renewed streams'
		j.Drain()
		j.WantDoneOnce(finished)
		j.Restart(0)
		synctest.Wait()
		if s := j.MustDescribe("s"); s.Phase != wake.Idle || s.Blocks != 1+growing {
			t.Errorf("the subscription is %v, and has %d blocks of marks", s.Phase, s.Blocks)
		}
	})
}
