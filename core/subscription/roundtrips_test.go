package subscription_test

import (
	"fmt"
	"testing"
	"time"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/wake"
)

// An offset before the tail of a JSON stream is checked by a read, which may ask another node.
func TestAcksAreCheckedConcurrently(t *testing.T) {
	inWorld(t, func(w *world) {
		w.pool("s", "jobs/*")
		var acks []subscription.Ack
		for i := range 100 {
			path := fmt.Sprint("jobs/", i)
			w.streams.Create(path)
			w.streams.Write(path, "12")
			w.streams.Write(path, "34")
			acks = append(acks, w.ack(path, 2))
		}
		wakeEvents(w)
		c := w.claim("s", "worker")
		w.streams.Fail(func(operation, _ string) error {
			if operation == "check" {
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		_, err := w.Ack(w.t.Context(), "s", report(c, false, append(acks[1:], w.ack("jobs/0", 1))...))
		w.wantErr(err, wake.ErrInvalidOffset)
		w.wantErr(err, stream.ErrOffset)
		began := time.Now()
		_, err = w.Ack(w.t.Context(), "s", report(c, false, acks...))
		w.check(err)
		if trips := time.Since(began) / time.Millisecond; trips != 1 {
			t.Errorf("%d round trips", trips)
		}
	})
}
