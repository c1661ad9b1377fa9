package lambda

import (
	"context"
	"net/http"
	"time"
)

// attempt is one run of a handler for a buffered response. The client has received nothing yet, so
// a node can still answer if the object store fails or hangs in the middle of a page.
type attempt struct {
	skipArchive bool
	cancel      context.CancelFunc
	deadline    *time.Timer // nil unless the archive has begun an answer
}

type attemptKey struct{}

// attemptOf returns nil for a streamed response.
func attemptOf(ctx context.Context) *attempt {
	a, _ := ctx.Value(attemptKey{}).(*attempt)
	return a
}

// useArchive records that the archive has begun an answer, and limits the time for the rest.
func (a *attempt) useArchive() {
	if a.deadline == nil {
		a.deadline = time.AfterFunc(archiveTimeout, a.cancel)
	}
}

// buffer returns the response to a request of a load balancer, and whether it is complete.
func (h *Handler) buffer(r *http.Request) (w *buffered, whole bool) {
	w = newBuffered()
	if r.Method != http.MethodGet {
		return w, h.serve(h.Balancer, w, r)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	first := &attempt{cancel: cancel}
	whole = h.serve(h.Balancer, w, r.Clone(context.WithValue(ctx, attemptKey{}, first)))
	if first.deadline == nil {
		return w, whole
	}
	if inTime := first.deadline.Stop(); w.full || inTime && whole && w.status < http.StatusInternalServerError {
		return w, whole
	}
	w = newBuffered()
	return w, h.serve(h.Balancer, w, r.WithContext(context.WithValue(r.Context(), attemptKey{}, &attempt{skipArchive: true})))
}
