package otel

import (
	"net/http"

	"go.opentelemetry.io/otel/attribute"

	"ursula/core/httpapi/problem"
)

// Refused implements problem.Observer.
func (m *measurement) Refused(refusal problem.Refusal) { m.refusal = &refusal }

// countRefusal counts a request that has not succeeded. So every 4xx and 5xx of the histogram has a
// code.
func (m *measurement) countRefusal(t *Telemetry) {
	refusal := problem.Refusal{Status: m.status}
	switch {
	case m.refusal != nil:
		refusal = *m.refusal
	case m.status == 0:
		refusal = problem.Refusal{Status: http.StatusInternalServerError, Code: "aborted"}
	case m.status < http.StatusBadRequest:
		return
	}
	routes := &t.requests.routes
	t.refusals.Add(routes.Names[routes.Of(m.request)], m.request, refusal)
}

// CountRefusals counts and logs the refusals of a handler that is not behind Middleware.
func (t *Telemetry) CountRefusals(route string, next http.Handler) http.Handler {
	return t.refusals.Handler(route, next)
}

func refusalSeries() []labelled[map[problem.Kind]int64] {
	return []labelled[map[problem.Kind]int64]{{"ursula.http.refusals", "{request}", true,
		"Requests that were refused or failed, by the `code` of their error.",
		func(counts *map[problem.Kind]int64, t reportFunc) {
			for kind, n := range *counts {
				t(n, attribute.String("route", kind.Route), attribute.String("status", classes[classIndex(100*kind.Class)]),
					attribute.String("code", kind.Code))
			}
		}}}
}
