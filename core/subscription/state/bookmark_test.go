package state_test

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/state"
	"ursula/core/subscription/subscriptiontest"
)

// cost returns the number of streams that are read because of an event.
func cost(j *subscriptiontest.Jobs, event func()) int {
	before := j.Streams.Shown()
	event()
	synctest.Wait()
	return j.Streams.Shown() - before
}

func TestTakeoversAndGapsCostNoMoreWithMoreHistory(t *testing.T) {
	var costs [2]int
	for i, history := range []int{1100, 11_000} {
		subscriptiontest.WithHistory(t, history, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
			j.Streams.Create("jobs/empty")
			j.Pool("s", "jobs/*")
			j.Metadata.Fail(func(operation, key string) error {
				if operation == "list" && key == state.BlocksKey("s") {
					j.T.Error("all marks are read")
				}
				return nil
			})
			for _, event := range []func(){func() { j.Restart(0) }, j.Feed.Restored} {
				j.Unreported(func() { j.Add(3) })
				costs[i] += cost(j, event)
				j.Drain()
			}
			j.WantDoneOnce(6)
		})
	}
	if costs[1] > costs[0] {
		t.Errorf("%d streams are read with ten times the history, and otherwise %d", costs[1], costs[0])
	}
}

// A subscription that began without streams gets its bookmark as it works, and keeps
// it current.
func TestTheBookmarkFollowsTheWork(t *testing.T) {
	subscriptiontest.WithHistory(t, 0, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		work := func() string {
			j.Add(1100)
			j.Drain()
			time.Sleep(time.Minute)
			return j.Bookmark()
		}
		if first, second := work(), work(); first == "" || second == first {
			j.T.Fatalf("the bookmark was %q, and then %q", first, second)
		}
		if cost := cost(j, func() { j.Restart(0) }); cost > 600 {
			j.T.Errorf("a takeover reads %d streams", cost)
		}
		j.WantDoneOnce(j.Created)
		j.Check(j.Delete(j.T.Context(), "s"))
		if left := j.Metadata.Keys("finished/"); len(left) > 0 {
			j.T.Errorf("left: %v", left)
		}
	})
}

func TestTheBookmarkDoesNotPassStreamsThatWaitForRoom(t *testing.T) {
	subscriptiontest.WithHistory(t, 1100, subscription.Limits{Links: 10}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		j.Unreported(func() { j.Add(50) })
		for range 10 {
			j.Restart(0)
			j.Work()
		}
		j.Drain()
		j.WantDoneOnce(50)
	})
}

// Reports are lost at random, and only a takeover or a gap tells so. Commits fail, also after they
// were applied.
func TestNoJobIsLostBehindABookmark(t *testing.T) {
	for seed := range uint64(3) {
		subscriptiontest.WithHistory(t, 1030, subscription.Limits{Links: 12}, func(j *subscriptiontest.Jobs) {
			j.Pool("s", "jobs/*")
			random, first := rand.New(rand.NewPCG(seed, 0)), j.Created
			var calls atomic.Int64
			fail := func(string, string) error {
				if calls.Add(1)%17 == 0 {
					return errors.New("out of reach")
				}
				return nil
			}
			for range 60 {
				j.Metadata.Fail(fail)
				j.Streams.Fail(fail)
				switch random.IntN(6) {
				case 0:
					j.Add(random.IntN(10))
				case 1:
					j.Unreported(func() { j.Add(random.IntN(20)) })
					j.Feed.Restored()
				case 2:
					j.Unreported(func() { j.Add(random.IntN(20)) })
					j.Close()
					j.Metadata.Fail(nil)
					j.Start()
				case 3:
					time.Sleep(time.Duration(random.IntN(12_000)) * time.Millisecond)
				default:
					tryWork(j, random.IntN(2) == 0)
				}
			}
			j.Metadata.Fail(nil)
			j.Streams.Fail(nil)
			time.Sleep(2 * time.Minute)
			j.Restart(0)
			j.Drain()
			for i := range j.Created {
				if shown := j.Done[subscriptiontest.JobPath(i)] > 0; shown != (i >= first) {
					j.T.Fatalf("seed %d: job %d of %d was shown %d times", seed, i, j.Created, j.Done[subscriptiontest.JobPath(i)])
				}
			}
		})
	}
}

// tryWork is work, for a worker whose requests may fail.
func tryWork(j *subscriptiontest.Jobs, closes bool) {
	c, err := j.Claim(j.T.Context(), "s", "worker", subscription.Terms{Closes: closes})
	if err != nil {
		return
	}
	j.Record(c.Streams)
	var acks []subscription.Ack
	for _, view := range c.Streams {
		acks = append(acks, subscription.Ack{Stream: view.Path, Offset: view.Tail, Closed: view.Closed})
	}
	_, _ = j.Ack(j.T.Context(), "s", subscriptiontest.ReportOf(c, true, acks...))
}

func TestAnOldEmptyStreamIsFoundWhenItChanges(t *testing.T) {
	subscriptiontest.WithHistory(t, 1100, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		j.Streams.Create("jobs/written")
		j.Streams.Create("jobs/closed")
		j.Streams.Close("jobs/closed")
		j.Restart(0)
		j.Unreported(func() { j.Streams.Write("jobs/written", "x") })
		j.Restart(0)

		// The bookmark has passed the closed stream, which needs a link only now.
		c, err := j.Claim(j.T.Context(), "s", "worker", subscription.Terms{Closes: true})
		j.Check(err)
		j.Record(c.Streams)
		if j.Done["jobs/written"] != 1 || j.Done["jobs/closed"] != 1 {
			j.T.Errorf("pending: %v", j.Done)
		}
	})
}
