package subscription_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/subscription"
)

// acknowledgeBusily makes commits and the reads of links and marks take time, and sends one report after another until it is stopped.
func (h *holder) acknowledgeBusily() (stop func()) {
	h.metadata.Fail(func(operation, key string) error {
		if operation == "commit" || strings.HasPrefix(key, "link/") || strings.HasPrefix(key, "finished/") {
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	})
	ctx, cancel := context.WithCancel(h.t.Context())
	var worker sync.WaitGroup
	worker.Go(func() {
		for ctx.Err() == nil {
			_, _ = h.try(subscription.Report{})
		}
	})
	time.Sleep(105 * time.Millisecond)
	return func() { cancel(); worker.Wait(); h.metadata.Fail(nil) }
}

func TestABusyWorkerDoesNotStarveRequests(t *testing.T) {
	holding(t, subscription.Limits{}, subscription.Terms{}, func(h *holder) {
		defer h.acknowledgeBusily()()
		h.wantErr(h.AddStreams(h.t.Context(), "s", []string{"named"}), nil)
		h.wantErr(h.RemoveStream(h.t.Context(), "s", "named"), nil)
		h.wantErr(h.Delete(h.t.Context(), "s"), nil)
	})
}

// The listing must commit the removal of a mark before the stream that it has found counts.
func TestABusyWorkerDoesNotStarveAListing(t *testing.T) {
	holding(t, subscription.Limits{Links: 1}, subscription.Terms{}, func(h *holder) {
		h.streams.Close("jobs/first")
		h.list()
		h.streams.Delete("jobs/first")
		h.wantList("")
		defer h.acknowledgeBusily()()
		h.deaf = true
		h.streams.Write("jobs/a", "x")
		h.feed.Restored()
		time.Sleep(5 * time.Second)
		if d := h.describe("s"); d.Blocks > 0 || d.Failure() != "" || len(d.Pending) != 1 {
			t.Errorf("%d blocks of marks, failure %q, pending: %+v", d.Blocks, d.Failure(), d.Pending)
		}
	})
}
