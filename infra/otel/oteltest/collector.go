// Package oteltest provides a fake OTLP/HTTP collector of traces and metrics, which can also fail
// or hang. It depends on the protocol, and not on the code under test.
package oteltest

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"
)

// Collector is an HTTP server that keeps spans and metrics. Its methods may be called
// concurrently.
type Collector struct {
	t      testing.TB
	server *httptest.Server

	mu        sync.Mutex
	spans     []Span
	metrics   []Metric
	headers   http.Header   // headers of the last request
	status    int           // response status, if not 200
	hang      chan struct{} // if not nil, responses wait until it is closed
	changed   chan struct{} // closed when spans or metrics come
	requested chan struct{} // closed when a request came
	canceled  chan struct{} // closed when a client cancels a hanging request
}

// Start starts a collector that runs until the test ends.
func Start(t testing.TB) *Collector {
	c := &Collector{t: t, changed: make(chan struct{}), requested: make(chan struct{}), canceled: make(chan struct{})}
	c.server = httptest.NewServer(http.HandlerFunc(c.serve))
	t.Cleanup(func() {
		c.Resume()
		c.server.Close()
	})
	return c
}

// URL returns the collector's base URL.
func (c *Collector) URL() string { return c.server.URL }

// Refuse makes all requests fail with status. 200 restores normal operation.
func (c *Collector) Refuse(status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status = status
}

// Hang blocks all responses until Resume.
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

// WaitRequest blocks until a request has arrived, whatever its outcome.
func (c *Collector) WaitRequest() { <-c.requested }

// WaitCanceled blocks until a client has canceled a hanging request.
func (c *Collector) WaitCanceled() { <-c.canceled }

// Spans returns the spans received so far.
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

// Wait blocks until enough returns true for the received spans, and returns them.
func (c *Collector) Wait(enough func([]Span) bool) []Span { return wait(c, &c.spans, enough) }

// WaitMetrics is like Wait, for the metrics of all exports.
func (c *Collector) WaitMetrics(enough func([]Metric) bool) []Metric {
	return wait(c, &c.metrics, enough)
}

// patience ends a wait that would otherwise last until the timeout of the whole package.
const patience = 2 * time.Minute

func wait[T any](c *Collector, kept *[]T, enough func([]T) bool) []T {
	expired := time.After(patience)
	for {
		c.mu.Lock()
		came, changed := slices.Clone(*kept), c.changed
		c.mu.Unlock()
		if enough(came) {
			return came
		}
		select {
		case <-changed:
		case <-expired:
			c.t.Fatalf("the collector has waited %v in vain, and has %d items", patience, len(came))
		}
	}
}

func (c *Collector) serve(w http.ResponseWriter, r *http.Request) {
	body, err := content(r)
	c.mu.Lock()
	c.headers = r.Header.Clone()
	status, hang := c.status, c.hang
	c.mu.Unlock()
	c.closeOnce(c.requested)
	if hang != nil {
		select {
		case <-hang:
		case <-r.Context().Done():
			c.closeOnce(c.canceled)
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

func (c *Collector) closeOnce(happened chan struct{}) {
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
		about := attributeStrings(resource.Resource.GetAttributes())
		for _, scope := range resource.ScopeSpans {
			for _, s := range scope.Spans {
				c.spans = append(c.spans, read(s, about))
			}
		}
	}
	c.notify()
	return nil
}

// notify wakes Wait and WaitMetrics. The caller holds the lock.
func (c *Collector) notify() {
	close(c.changed)
	c.changed = make(chan struct{})
}
