package otel

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"go.opentelemetry.io/otel/trace"

	"ursula/core/httpapi/async"
	"ursula/infra/otel/oteltest"
	"ursula/infra/otel/tracing"
)

// decliningQueries is an async.Handler that declines requests with a query, and answers the others
// with 204.
type decliningQueries struct{ traced int }

func (h *decliningQueries) Prepare(_ http.Header, r async.Request) async.Responder {
	if r.HTTP.URL.RawQuery != "" {
		return nil
	}
	if trace.SpanFromContext(r.HTTP.Context()).IsRecording() {
		h.traced++
	}
	return h
}

func (*decliningQueries) Submit()                       {}
func (*decliningQueries) Respond(w http.ResponseWriter) { w.WriteHeader(http.StatusNoContent) }

// askLoop sends two requests that overlap on a loop, and one that it declines. It returns how many
// saw their span there.
func askLoop(telemetry *Telemetry) (traced int) {
	var h decliningQueries
	loop := telemetry.Async(&h)
	for _, target := range []string{"/", "/?declined", "/"} {
		r, w := httptest.NewRequest(http.MethodPost, target, nil), httptest.NewRecorder()
		r.Header.Set("traceparent", parent)
		if responder := loop.Prepare(w.Header(), async.Request{HTTP: r}); responder != nil {
			defer responder.Respond(w)
		} else {
			ask(telemetry, http.MethodPost, target, parent, http.StatusBadRequest)
		}
	}
	loop.Submit()
	return h.traced
}

func TestRequestsOfALoopAreCountedOnce(t *testing.T) {
	s := newServer(t, nil)
	askLoop(s.telemetry)
	if got, want := series(s.scrape()), map[string]uint64{"POST plain 2xx": 2, "POST query 4xx": 1}; !maps.Equal(got, want) {
		t.Errorf("counted %v, want %v", got, want)
	}
}

func TestRequestsOfALoopAreTracedOnce(t *testing.T) {
	c := oteltest.Start(t)
	telemetry := traced(t, tracing.Options{Endpoint: c.URL()})
	if n := askLoop(telemetry); n != 2 {
		t.Errorf("the handler saw %d spans, want 2", n)
	}
	drain(t, telemetry)
	got := map[string]int{}
	for _, s := range c.Spans() {
		got[s.Attributes["http.response.status_code"]]++
	}
	if want := map[string]int{"204": 2, "400": 1}; !maps.Equal(got, want) {
		t.Errorf("spans by status: %v, want %v", got, want)
	}
}
