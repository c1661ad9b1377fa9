package subscription_test

import (
	"fmt"
	"testing"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/subscriptiontest"
	"ursula/core/subscription/wake"
)

// An offset before the tail of a JSON stream is checked by a read, which may ask another node.
func TestAcksAreCheckedConcurrently(t *testing.T) {
	subscriptiontest.InWorld(t, func(w *subscriptiontest.World) {
		w.Pool("s", "jobs/*")
		var acks []subscription.Ack
		for i := range 100 {
			path := fmt.Sprint("jobs/", i)
			w.Streams.Create(path)
			w.Streams.Write(path, "12")
			w.Streams.Write(path, "34")
			acks = append(acks, w.AckAt(path, 2))
		}
		subscriptiontest.WakeEvents(w)
		c := w.MustClaim("s", "worker")
		w.Streams.Fail(func(operation, _ string) error {
			if operation == "check" {
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		_, err := w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, false, append(acks[1:], w.AckAt("jobs/0", 1))...))
		w.WantErr(err, wake.ErrInvalidOffset)
		w.WantErr(err, stream.ErrOffset)
		began := time.Now()
		_, err = w.Ack(w.T.Context(), "s", subscriptiontest.ReportOf(c, false, acks...))
		w.Check(err)
		if trips := time.Since(began) / time.Millisecond; trips != 1 {
			t.Errorf("%d round trips", trips)
		}
	})
}
