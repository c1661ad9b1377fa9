package otel

import (
	"context"
	"net/http"
	"time"
)

// Inject adds the trace of ctx to the headers of a request, so that the receiver continues it.
// Without a trace it removes the client's, which the receiver would take for one of this server.
func (t *Telemetry) Inject(ctx context.Context, h http.Header) {
	if !t.traces.Inject(ctx, h) {
		h.Del("Traceparent")
	}
}

// Hop is Middleware for requests that another node has forwarded. That node counts them; Hop only
// continues their traces.
func (t *Telemetry) Hop(next http.Handler) http.Handler {
	if t.traces == nil {
		return next
	}
	forwarded := t.traces.Forwarded()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began := time.Now()
		answer := &measurement{ResponseWriter: w}
		r, span := forwarded.Begin(r, began)
		defer func() { forwarded.Finish(span, r, answer.status, time.Since(began), began) }()
		next.ServeHTTP(answer, r)
		answer.defaultStatus()
	})
}
