package subscription_test

import (
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/state"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

func TestAnUnreadableBookmarkIsReplaced(t *testing.T) {
	subscriptiontest.WithHistory(t, 1100, subscription.Limits{}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		j.Unreported(func() { j.Add(1) })
		j.Metadata.Overwrite(state.BookmarkKey("s"), []byte(`{"v":9,"stamps":{"0":1000000}}`))
		j.Restart(0)
		j.Drain()
		j.WantDoneOnce(1)
		_, err := wake.DecodeBookmark([]byte(j.Bookmark()))
		j.Check(err)
	})
}

func TestPruningDelaysNoWake(t *testing.T) {
	subscriptiontest.WithHistory(t, 9000, subscription.Limits{Links: 1}, func(j *subscriptiontest.Jobs) {
		j.Pool("s", "jobs/*")
		before := j.MustDescribe("s").Blocks
		var calls atomic.Int64
		j.Streams.Fail(func(operation, _ string) error {
			if operation == "each" {
				calls.Add(1)
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		deleted := 0
		for ; calls.Load() == 0; deleted++ { // until the blocks have doubled
			j.Streams.Skip(wake.BlockBits)
			j.Add(1)
			j.Drain()
			j.Streams.Delete(subscriptiontest.JobPath(j.Created - 1))
		}
		time.Sleep(3 * time.Millisecond)
		if j.MustDescribe("s").Phase != wake.Idle {
			j.T.Fatal("there is a wake already, so nothing is proved")
		}
		j.Unreported(func() { j.Streams.Write("jobs/0", "x") }) // behind the cursor
		j.Feed.Restored()
		for j.MustDescribe("s").Phase == wake.Idle && calls.Load() < 9000/512 {
			time.Sleep(time.Millisecond)
		}
		if j.MustDescribe("s").Phase == wake.Idle {
			j.T.Error("the wake waits for the listing of all streams")
		}
		time.Sleep(time.Second)
		b, err := wake.DecodeBookmark([]byte(j.Bookmark()))
		if blocks := j.MustDescribe("s").Blocks; err != nil || blocks > before+2 || b.Blocks != blocks {
			j.T.Errorf("%d blocks before %d deleted streams, and %d after; bookmark %+v, %v", before, deleted, blocks, b, err)
		}
	})
}
