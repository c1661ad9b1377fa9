// Package oteltest is a collector of traces and metrics for tests: it takes what a server
// sends by OTLP over HTTP, and says what came.
//
// It owns the double's behaviour, well and ill, and knows spans and metrics as the protocol
// has them, not as those who make them.
package oteltest

import (
	"compress/gzip"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	metrics "go.opentelemetry.io/proto/otlp/metrics/v1"
	spans "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// Collector is an HTTP server that keeps spans and metrics. Its methods may be called
// concurrently.
type Collector struct {
	t      testing.TB
	server *httptest.Server

	mu      sync.Mutex
	spans   []Span
	metrics []Metric
	headers http.Header   // of the last request
	status  int           // what it answers, if not 200
	hang    chan struct{} // closed when it may answer, nil if it may
	changed chan struct{} // closed when spans or metrics come
	asked   chan struct{} // closed when a request came
	given   chan struct{} // closed when one that got no answer was given up
}

// Start begins to take spans, until the test ends.
func Start(t testing.TB) *Collector {
	c := &Collector{t: t, changed: make(chan struct{}), asked: make(chan struct{}), given: make(chan struct{})}
	c.server = httptest.NewServer(http.HandlerFunc(c.serve))
	t.Cleanup(func() {
		c.Resume()
		c.server.Close()
	})
	return c
}

// URL is the base URL that the server is told.
func (c *Collector) URL() string { return c.server.URL }

// Refuse answers all that comes with a status; 200 ends that.
func (c *Collector) Refuse(status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status = status
}

// Hang answers nothing until Resume.
func (c *Collector) Hang() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hang = make(chan struct{})
}

// Resume answers again.
func (c *Collector) Resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hang != nil {
		close(c.hang)
		c.hang = nil
	}
}

// Asked returns once a request came, whatever became of it.
func (c *Collector) Asked() { <-c.asked }

// GivenUp returns once a request was given up that had no answer.
func (c *Collector) GivenUp() { <-c.given }

// Spans returns what came so far.
func (c *Collector) Spans() []Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]Span(nil), c.spans...)
}

// Header returns a field of the last request.
func (c *Collector) Header(name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.headers.Get(name)
}

// Wait returns the spans once enough says that they suffice.
func (c *Collector) Wait(enough func([]Span) bool) []Span { return wait(c, &c.spans, enough) }

// WaitMetrics returns the metrics of all reports once enough says that they suffice.
func (c *Collector) WaitMetrics(enough func([]Metric) bool) []Metric {
	return wait(c, &c.metrics, enough)
}

func wait[T any](c *Collector, kept *[]T, enough func([]T) bool) []T {
	for {
		c.mu.Lock()
		came, changed := slices.Clone(*kept), c.changed
		c.mu.Unlock()
		if enough(came) {
			return came
		}
		<-changed
	}
}

func (c *Collector) serve(w http.ResponseWriter, r *http.Request) {
	body, err := content(r)
	c.mu.Lock()
	c.headers = r.Header.Clone()
	status, hang := c.status, c.hang
	c.mu.Unlock()
	c.once(c.asked)
	if hang != nil {
		select {
		case <-hang:
		case <-r.Context().Done():
			c.once(c.given)
			return
		}
	}
	keep := map[string]func([]byte) error{"/v1/traces": c.keepSpans, "/v1/metrics": c.keepMetrics}[r.URL.Path]
	switch {
	case status != 0 && status != http.StatusOK:
		w.WriteHeader(status)
	case r.Method != http.MethodPost || keep == nil || r.Header.Get("Content-Type") != "application/x-protobuf":
		c.t.Errorf("the collector was asked %s %s, %s", r.Method, r.URL.Path, r.Header.Get("Content-Type"))
		w.WriteHeader(http.StatusNotFound)
	case err != nil || keep(body) != nil:
		c.t.Errorf("the collector cannot read %d bytes: %v", len(body), err)
		w.WriteHeader(http.StatusBadRequest)
	default:
		w.Header().Set("Content-Type", "application/x-protobuf")
	}
}

// once closes a channel that may be closed already.
func (c *Collector) once(happened chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-happened:
	default:
		close(happened)
	}
}

func content(r *http.Request) ([]byte, error) {
	if r.Header.Get("Content-Encoding") != "gzip" {
		return io.ReadAll(r.Body)
	}
	z, err := gzip.NewReader(r.Body)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
}

func (c *Collector) keepSpans(body []byte) error {
	var sent collector.ExportTraceServiceRequest
	if err := proto.Unmarshal(body, &sent); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range sent.ResourceSpans {
		about := texts(resource.Resource.GetAttributes())
		for _, scope := range resource.ScopeSpans {
			for _, s := range scope.Spans {
				c.spans = append(c.spans, read(s, about))
			}
		}
	}
	c.tell()
	return nil
}

// tell wakes those who wait for what comes. The caller holds the lock.
func (c *Collector) tell() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// Span is one span, with what it is made of as text.
type Span struct {
	Trace, ID, Parent string // in hexadecimal; Parent is empty for a root
	Name, Kind        string
	Service, Instance string
	State             string // tracestate
	Failed            bool
	Began, Ended      uint64 // Unix nanoseconds
	Attributes        map[string]string
	Links             []string // ids of spans
}

func read(s *spans.Span, about map[string]string) Span {
	return Span{
		Trace: hex.EncodeToString(s.TraceId), ID: hex.EncodeToString(s.SpanId), Parent: hex.EncodeToString(s.ParentSpanId),
		Name: s.Name, Kind: s.Kind.String(), State: s.TraceState,
		Service: about["service.name"], Instance: about["service.instance.id"],
		Failed: s.Status.GetCode() == spans.Status_STATUS_CODE_ERROR,
		Began:  s.StartTimeUnixNano, Ended: s.EndTimeUnixNano,
		Attributes: texts(s.Attributes), Links: ids(s.Links),
	}
}

func ids(links []*spans.Span_Link) (all []string) {
	for _, l := range links {
		all = append(all, hex.EncodeToString(l.SpanId))
	}
	return all
}

// texts are attributes as text.
func texts(attributes []*common.KeyValue) map[string]string {
	said := make(map[string]string, len(attributes))
	for _, a := range attributes {
		switch v := a.Value.Value.(type) {
		case *common.AnyValue_StringValue:
			said[a.Key] = v.StringValue
		case *common.AnyValue_IntValue:
			said[a.Key] = strconv.FormatInt(v.IntValue, 10)
		}
	}
	return said
}

// Metric is one figure of a report.
type Metric struct {
	Name, Unit        string
	Service, Instance string
	Attributes        map[string]string
	Value             float64 // the number of measurements, of a histogram
}

func (c *Collector) keepMetrics(body []byte) error {
	var sent collector.ExportMetricsServiceRequest
	if err := proto.Unmarshal(body, &sent); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range sent.ResourceMetrics {
		about := texts(resource.Resource.GetAttributes())
		for _, scope := range resource.ScopeMetrics {
			for _, m := range scope.Metrics {
				c.metrics = append(c.metrics, figures(m, about)...)
			}
		}
	}
	c.tell()
	return nil
}

func figures(m *metrics.Metric, about map[string]string) (all []Metric) {
	one := Metric{Name: m.Name, Unit: m.Unit, Service: about["service.name"], Instance: about["service.instance.id"]}
	for _, p := range append(m.GetSum().GetDataPoints(), m.GetGauge().GetDataPoints()...) {
		one.Attributes, one.Value = texts(p.Attributes), p.GetAsDouble()+float64(p.GetAsInt())
		all = append(all, one)
	}
	for _, p := range m.GetHistogram().GetDataPoints() {
		one.Attributes, one.Value = texts(p.Attributes), float64(p.Count)
		all = append(all, one)
	}
	return all
}
