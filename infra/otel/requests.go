package otel

import (
	"context"
	"net/http"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/instrumentation"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"ursula/infra/otel/otlp"
	"ursula/infra/otel/tracing"
)

// other stands for methods that the protocol does not have.
const other = "other"

// Labels of requests. What is not listed is counted as the last one.
var (
	methods = [...]string{http.MethodPost, http.MethodGet, http.MethodPut, http.MethodHead,
		http.MethodDelete, http.MethodPatch, http.MethodOptions, other}
	classes = [...]string{"2xx", "3xx", "4xx", "5xx"}
)

// requests holds a duration histogram for each route, method and status class. It is a Producer
// because the SDK's instruments look up attributes and take a lock, which is an order of magnitude
// slower than two atomic additions (BenchmarkRecord).
type requests struct {
	routes tracing.Routes
	since  time.Time
	cells  []cell // by route, method, class
}

func newRequests(routes tracing.Routes, now time.Time) *requests {
	n := len(routes.Names) * len(methods) * len(classes)
	return &requests{routes: routes, since: now, cells: make([]cell, n)}
}

// record counts a response. Status 0 means that it was aborted.
func (q *requests) record(r *http.Request, status int, took time.Duration) {
	q.cell(q.routes.Of(r), r.Method, status).add(took)
}

func (q *requests) cell(route int, method string, status int) *cell {
	return &q.cells[(route*len(methods)+methodIndex(method))*len(classes)+classIndex(status)]
}

func methodIndex(method string) int {
	if i := slices.Index(methods[:len(methods)-1], method); i >= 0 {
		return i
	}
	return len(methods) - 1
}

func classIndex(status int) int {
	if i := status/100 - 2; i >= 0 && i < len(classes) {
		return i
	}
	return len(classes) - 1
}

// Produce returns the cumulative histograms, for the SDK's readers.
func (q *requests) Produce(context.Context) ([]metricdata.ScopeMetrics, error) {
	histogram := metricdata.Histogram[float64]{Temporality: metricdata.CumulativeTemporality}
	now := time.Now()
	for i := range q.cells {
		point := q.cells[i].read()
		if point.Count == 0 {
			continue
		}
		point.Attributes, point.StartTime, point.Time = q.labels(i), q.since, now
		histogram.DataPoints = append(histogram.DataPoints, point)
	}
	return []metricdata.ScopeMetrics{{
		Scope: instrumentation.Scope{Name: otlp.Scope},
		Metrics: []metricdata.Metrics{{
			Name: "ursula.http.request.duration", Unit: "s", Data: histogram,
			Description: "Time from a request's headers to the end of its response, or until its connection is hijacked.",
		}},
	}}, nil
}

func (q *requests) labels(i int) attribute.Set {
	class, i := i%len(classes), i/len(classes)
	method, route := i%len(methods), i/len(methods)
	return attribute.NewSet(
		attribute.String("route", q.routes.Names[route]),
		attribute.String("method", methods[method]),
		attribute.String("status", classes[class]),
	)
}
