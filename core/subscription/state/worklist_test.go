package state_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/integration/lib/testtier"
)

// failing makes streams whose retry is due.
func failing(h *subscriptiontest.Holder, count int) {
	var attempts []subscription.AttemptAt
	for i := range count {
		path := fmt.Sprint("jobs/bad", i)
		h.Streams.Write(path, "x")
		attempts = append(attempts, h.Attempt(path, 0, subscription.Attempt{Count: 1, RetryIn: 100}))
	}
	h.List()
	h.List()
	h.List(attempts...)
	time.Sleep(time.Second)
}

func TestRetriesHideNeitherNewWorkNorEachOther(t *testing.T) {
	testtier.Slow(t)
	for count, pause := range map[int]uint64{1200: 0, 9900: 1} {
		subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
			failing(h, count)
			h.Streams.Write("jobs/new", "x")
			seen := make(map[string]bool)
			for range count/subscription.MaxListed + 1 {
				views := h.List()
				if first := subscriptiontest.PendingPaths(views[:2]); !strings.Contains(first, "jobs/new") {
					t.Fatalf("beside %d retries, the list begins with %s", count, first)
				}
				var again []subscription.AttemptAt
				for _, view := range views {
					if view.Attempt != nil {
						seen[view.Path] = true
						again = append(again, h.Attempt(view.Path, 0, subscription.Attempt{Count: 2, RetryIn: pause}))
					}
				}
				h.Send(subscription.Report{Attempts: again})
				time.Sleep(10 * time.Millisecond)
			}
			if len(seen) != count {
				t.Errorf("%d of %d retries were listed", len(seen), count)
			}
		})
	}
}

func TestAWorkerThatTakesOneStreamOfEachListGetsBothKinds(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		failing(h, 1200)
		for i := range 1200 {
			h.Streams.Write(subscriptiontest.JobPath(i), "x")
		}
		retries := 0
		for range 6 {
			h.List() // while it has no free lane
			first := h.List()[0]
			if first.Attempt != nil {
				retries++
			}
			h.Send(subscription.Report{Acks: []subscription.Ack{h.AckAt(first.Path, 1)}})
		}
		if retries != 3 {
			t.Errorf("%d of 6 jobs were retries", retries)
		}
	})
}
