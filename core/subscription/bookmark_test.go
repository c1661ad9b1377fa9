package subscription_test

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/feature"
	"ursula/core/subscription"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// withHistory runs a test with so many finished streams, and no subscription yet.
func withHistory(t *testing.T, count int, limits subscription.Limits, test func(*jobs)) {
	t.Helper()
	inJobs(t, limits, func(j *jobs) {
		j.metadata.SetFeatureVersion(feature.Newest)
		j.unreported(func() { j.add(count) })
		test(j)
	})
}

func (j *jobs) unreported(change func()) {
	j.deaf = true
	change()
	j.deaf = false
}

func (j *jobs) bookmark() string {
	j.t.Helper()
	synctest.Wait()
	record, _, err := j.metadata.Get(j.t.Context(), "", state.BookmarkKey("s"))
	j.check(err)
	return string(record)
}

// cost returns the number of streams that are read because of an event.
func (j *jobs) cost(event func()) int {
	before := j.streams.Shown()
	event()
	synctest.Wait()
	return j.streams.Shown() - before
}

func TestTakeoversAndGapsCostNoMoreWithMoreHistory(t *testing.T) {
	var costs [2]int
	for i, history := range []int{1100, 11_000} {
		withHistory(t, history, subscription.Limits{}, func(j *jobs) {
			j.streams.Create("jobs/empty")
			j.pool("s", "jobs/*")
			j.metadata.Fail(func(operation, key string) error {
				if operation == "list" && key == state.BlocksKey("s") {
					j.t.Error("all marks are read")
				}
				return nil
			})
			for _, event := range []func(){func() { j.restart(0) }, j.feed.Restored} {
				j.unreported(func() { j.add(3) })
				costs[i] += j.cost(event)
				j.drain()
			}
			j.wantDoneOnce(6)
		})
	}
	if costs[1] > costs[0] {
		t.Errorf("%d streams are read with ten times the history, and otherwise %d", costs[1], costs[0])
	}
}

// A subscription that began at an earlier feature version gets its bookmark as it works, and keeps it current.
func TestTheBookmarkFollowsTheWork(t *testing.T) {
	withHistory(t, 0, subscription.Limits{}, func(j *jobs) {
		j.metadata.SetFeatureVersion(state.BookmarkVersion - 1)
		j.pool("s", "jobs/*")
		work := func() string {
			j.add(1100)
			j.drain()
			time.Sleep(time.Minute)
			return j.bookmark()
		}
		work()
		if j.restart(0); j.bookmark() != "" {
			j.t.Fatal("there is a bookmark that earlier members cannot read")
		}
		j.metadata.SetFeatureVersion(state.BookmarkVersion)
		if first, second := work(), work(); first == "" || second == first {
			j.t.Fatalf("the bookmark was %q, and then %q", first, second)
		}
		if cost := j.cost(func() { j.restart(0) }); cost > 600 {
			j.t.Errorf("a takeover reads %d streams", cost)
		}
		j.wantDoneOnce(j.created)
		j.check(j.Delete(j.t.Context(), "s"))
		if left := j.metadata.Keys("finished/"); len(left) > 0 {
			j.t.Errorf("left: %v", left)
		}
	})
}

func TestTheBookmarkDoesNotPassStreamsThatWaitForRoom(t *testing.T) {
	withHistory(t, 1100, subscription.Limits{Links: 10}, func(j *jobs) {
		j.pool("s", "jobs/*")
		j.unreported(func() { j.add(50) })
		for range 10 {
			j.restart(0)
			j.work()
		}
		j.drain()
		j.wantDoneOnce(50)
	})
}

// Reports are lost at random, and only a takeover or a gap tells so. Commits fail, also after they were applied.
func TestNoJobIsLostBehindABookmark(t *testing.T) {
	for seed := range uint64(3) {
		withHistory(t, 1030, subscription.Limits{Links: 12}, func(j *jobs) {
			j.pool("s", "jobs/*")
			random, first := rand.New(rand.NewPCG(seed, 0)), j.created
			var calls atomic.Int64
			fail := func(string, string) error {
				if calls.Add(1)%17 == 0 {
					return errors.New("out of reach")
				}
				return nil
			}
			for range 60 {
				j.metadata.Fail(fail)
				j.streams.Fail(fail)
				switch random.IntN(6) {
				case 0:
					j.add(random.IntN(10))
				case 1:
					j.unreported(func() { j.add(random.IntN(20)) })
					j.feed.Restored()
				case 2:
					j.unreported(func() { j.add(random.IntN(20)) })
					j.Close()
					j.metadata.Fail(nil)
					j.start()
				case 3:
					time.Sleep(time.Duration(random.IntN(12_000)) * time.Millisecond)
				default:
					j.tryWork(random.IntN(2) == 0)
				}
			}
			j.metadata.Fail(nil)
			j.streams.Fail(nil)
			time.Sleep(2 * time.Minute)
			j.restart(0)
			j.drain()
			for i := range j.created {
				if shown := j.done[jobPath(i)] > 0; shown != (i >= first) {
					j.t.Fatalf("seed %d: job %d of %d was shown %d times", seed, i, j.created, j.done[jobPath(i)])
				}
			}
		})
	}
}

// tryWork is work, for a worker whose requests may fail.
func (j *jobs) tryWork(closes bool) {
	c, err := j.Claim(j.t.Context(), "s", "worker", subscription.Terms{Closes: closes})
	if err != nil {
		return
	}
	j.record(c.Streams)
	var acks []subscription.Ack
	for _, view := range c.Streams {
		acks = append(acks, subscription.Ack{Stream: view.Path, Offset: view.Tail, Closed: view.Closed})
	}
	_, _ = j.Ack(j.t.Context(), "s", report(c, true, acks...))
}

func TestAnOldEmptyStreamIsFoundWhenItChanges(t *testing.T) {
	withHistory(t, 1100, subscription.Limits{}, func(j *jobs) {
		j.pool("s", "jobs/*")
		j.streams.Create("jobs/written")
		j.streams.Create("jobs/closed")
		j.streams.Close("jobs/closed")
		j.restart(0)
		j.unreported(func() { j.streams.Write("jobs/written", "x") })
		j.restart(0)

		// The bookmark has passed the closed stream, which needs a link only now.
		c, err := j.Claim(j.t.Context(), "s", "worker", subscription.Terms{Closes: true})
		j.check(err)
		j.record(c.Streams)
		if j.done["jobs/written"] != 1 || j.done["jobs/closed"] != 1 {
			j.t.Errorf("pending: %v", j.done)
		}
	})
}

func TestAnUnreadableBookmarkIsReplaced(t *testing.T) {
	withHistory(t, 1100, subscription.Limits{}, func(j *jobs) {
		j.pool("s", "jobs/*")
		j.unreported(func() { j.add(1) })
		j.metadata.Overwrite(state.BookmarkKey("s"), []byte(`{"v":9,"stamps":{"0":1000000}}`))
		j.restart(0)
		j.drain()
		j.wantDoneOnce(1)
		_, err := wake.DecodeBookmark([]byte(j.bookmark()))
		j.check(err)
	})
}

func TestPruningDelaysNoWake(t *testing.T) {
	withHistory(t, 9000, subscription.Limits{Links: 1}, func(j *jobs) {
		j.pool("s", "jobs/*")
		before := j.describe("s").Blocks
		var calls atomic.Int64
		j.streams.Fail(func(operation, _ string) error {
			if operation == "each" {
				calls.Add(1)
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		deleted := 0
		for ; calls.Load() == 0; deleted++ { // until the blocks have doubled
			j.streams.Skip(wake.BlockBits)
			j.add(1)
			j.drain()
			j.streams.Delete(jobPath(j.created - 1))
		}
		time.Sleep(3 * time.Millisecond)
		if j.describe("s").Phase != wake.Idle {
			j.t.Fatal("there is a wake already, so nothing is proved")
		}
		j.unreported(func() { j.streams.Write("jobs/0", "x") }) // behind the cursor
		j.feed.Restored()
		for j.describe("s").Phase == wake.Idle && calls.Load() < 9000/512 {
			time.Sleep(time.Millisecond)
		}
		if j.describe("s").Phase == wake.Idle {
			j.t.Error("the wake waits for the listing of all streams")
		}
		time.Sleep(time.Second)
		b, err := wake.DecodeBookmark([]byte(j.bookmark()))
		if blocks := j.describe("s").Blocks; err != nil || blocks > before+2 || b.Blocks != blocks {
			j.t.Errorf("%d blocks before %d deleted streams, and %d after; bookmark %+v, %v", before, deleted, blocks, b, err)
		}
	})
}
