package subscriptiontest

import (
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/subscription"
)

// Holder is a worker that has the lease of the subscription "s", and uses the extension.
type Holder struct {
	*World
	Lease subscription.Claim
}

// Holding runs a test with a subscription to "jobs/*", whose lease was claimed for "jobs/first".
// That is acknowledged.
func Holding(t *testing.T, limits subscription.Limits, terms subscription.Terms, test func(*Holder)) {
	t.Helper()
	InWorld(t, func(w *World) {
		w.Limits = limits
		w.Restart(0)
		w.Pool("s", "jobs/*")
		w.Streams.Write("jobs/first", "x")
		h := w.Hold(terms)
		h.Send(subscription.Report{Acks: []subscription.Ack{w.AckAt("jobs/first", 1)}})
		test(h)
	})
}

// Try sends a report under the lease.
func (h *Holder) Try(r subscription.Report) (subscription.Progress, error) {
	r.Token, r.WakeID, r.Generation = h.Lease.Token, h.Lease.WakeID, h.Lease.Generation
	return h.Ack(h.T.Context(), "s", r)
}

// Send sends a report once the manager is idle, and ends the test on an error.
func (h *Holder) Send(r subscription.Report) subscription.Progress {
	h.T.Helper()
	synctest.Wait()
	p, err := h.Try(r)
	h.Check(err)
	return p
}

// List reports attempts and asks for work.
func (h *Holder) List(attempts ...subscription.AttemptAt) []subscription.StreamView {
	h.T.Helper()
	return h.Send(subscription.Report{List: true, Attempts: attempts}).List.Streams
}

// WantList checks the pending paths that List returns.
func (h *Holder) WantList(want string, attempts ...subscription.AttemptAt) {
	h.T.Helper()
	if got := PendingPaths(h.List(attempts...)); got != want {
		h.T.Errorf("the list is %q, want %q", got, want)
	}
}

// PendingPaths joins the paths of the pending streams with spaces.
func PendingPaths(views []subscription.StreamView) string {
	var paths []string
	for _, view := range views {
		if view.Pending {
			paths = append(paths, view.Path)
		}
	}
	return strings.Join(paths, " ")
}

// Handled acknowledges all that is pending, closes included.
func Handled(views []subscription.StreamView) (acks []subscription.Ack) {
	for _, view := range views {
		if view.Pending {
			acks = append(acks, subscription.Ack{Stream: view.Path, Offset: view.Tail, Closed: view.Closed})
		}
	}
	return acks
}

// Hold claims the lease of the subscription "s".
func (w *World) Hold(terms subscription.Terms) *Holder {
	w.T.Helper()
	synctest.Wait()
	c, err := w.Claim(w.T.Context(), "s", "worker", terms)
	w.Check(err)
	synctest.Wait()
	return &Holder{w, c}
}
