package subscription_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
)

// acknowledgeBusily makes commits and the reads of links and marks take time, and sends one report
// after another until it is stopped.
func acknowledgeBusily(h *subscriptiontest.Holder) (stop func()) {
	h.Metadata.Fail(func(operation, key string) error {
		if operation == "commit" || strings.HasPrefix(key, "link/") || strings.HasPrefix(key, "finished/") {
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	})
	ctx, cancel := context.WithCancel(h.T.Context())
	var worker sync.WaitGroup
	worker.Go(func() {
		for ctx.Err() == nil {
			_, _ = h.Try(subscription.Report{})
		}
	})
	time.Sleep(105 * time.Millisecond)
	return func() { cancel(); worker.Wait(); h.Metadata.Fail(nil) }
}

func TestABusyWorkerDoesNotStarveRequests(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		defer acknowledgeBusily(h)()
		h.WantErr(h.AddStreams(h.T.Context(), "s", []string{"named"}), nil)
		h.WantErr(h.RemoveStream(h.T.Context(), "s", "named"), nil)
		h.WantErr(h.Delete(h.T.Context(), "s"), nil)
	})
}

// The listing must commit the removal of a mark before the stream that it has found counts.
func TestABusyWorkerDoesNotStarveAListing(t *testing.T) {
	subscriptiontest.Holding(t, subscription.Limits{Links: 1}, subscription.Terms{}, func(h *subscriptiontest.Holder) {
		h.Streams.Close("jobs/first")
		h.List()
		h.Streams.Delete("jobs/first")
		h.WantList("")
		defer acknowledgeBusily(h)()
		h.Deaf = true
		h.Streams.Write("jobs/a", "x")
		h.Feed.Restored()
		time.Sleep(5 * time.Second)
		if d := h.MustDescribe("s"); d.Blocks > 0 || d.Failure() != "" || len(d.Pending) != 1 {
			t.Errorf("%d blocks of marks, failure %q, pending: %+v", d.Blocks, d.Failure(), d.Pending)
		}
	})
}
