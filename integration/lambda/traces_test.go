package lambda_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// span is what OTLP's JSON and X-Ray both say of one.
type span struct{ TraceID, SpanID, ParentSpanID, Name string }

// receiver takes spans as X-Ray does, and as an OTLP collector that needs a key.
type receiver struct {
	mu    sync.Mutex
	spans []span
}

func (c *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in struct {
		ResourceSpans         []struct{ ScopeSpans []struct{ Spans []span } }
		TraceSegmentDocuments []string
	}
	if json.NewDecoder(r.Body).Decode(&in) != nil || r.URL.Path != "/TraceSegments" && r.Header.Get("X-Key") != "the key" {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range in.ResourceSpans {
		c.spans = append(c.spans, resource.ScopeSpans[0].Spans...)
	}
	for _, document := range in.TraceSegmentDocuments {
		var s struct {
			ID, Name string
			Trace    string `json:"trace_id"`
			Parent   string `json:"parent_id"`
		}
		if json.Unmarshal([]byte(document), &s) == nil {
			c.spans = append(c.spans, span{strings.ReplaceAll(s.Trace[2:], "-", ""), s.ID, s.Parent, s.Name})
		}
	}
}

// child waits for a span with a name below another.
func (c *receiver) child(t *testing.T, of span, name string) (found span) {
	t.Helper()
	harness.Until(t, name+" has arrived", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return slices.ContainsFunc(c.spans, func(s span) bool {
			found = s
			return s.Name == name && strings.EqualFold(s.TraceID, of.TraceID) && strings.EqualFold(s.ParentSpanID, of.SpanID)
		})
	})
	return found
}

func recordsTraces(t *testing.T, program string, s3 *s3server.Server) {
	spans, key := new(receiver), filepath.Join(t.TempDir(), "key")
	collector := httptest.NewServer(spans)
	t.Cleanup(collector.Close)
	if err := os.WriteFile(key, []byte("the key\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	store, c := s3.NewStore(t, s3.URL), client{T: t}
	otlp := append(publish(t, store, []string{"--otlp-secret", key}).settings,
		"URSULA_OTLP_ENDPOINT="+collector.URL, "URSULA_OTLP_SECRET_HEADER=X-Key", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/json")
	node := harness.Start(t, harness.Config{Args: store.Serve("--cold-interval", "1s"), Env: slices.Concat(store.Env, otlp)})
	c.put(node.URL(), "traced", "text/plain", []byte("history"))
	settings := slices.Concat(store.Env, []string{
		"URSULA_COLD=" + store.URL, "URSULA_S3_PATH_STYLE=true", "URSULA_S3_ENDPOINT=" + s3.URL, "URSULA_INSECURE=true", "URSULA_FORWARD=" + node.URL(),
	})
	traces := 0
	get := func(base, query string) span {
		traces++
		root := span{TraceID: fmt.Sprintf("%032d", traces), SpanID: "1000000000000001"}
		header := []string{"Traceparent", "00-" + root.TraceID + "-" + root.SpanID + "-01"}
		if got := c.expect(base, request{method: "GET", target: "/v1/stream/traced" + query, header: header}, http.StatusOK); got.body != "history" {
			t.Errorf("read %q", got.body)
		}
		return root
	}
	const read = "GET /v1/stream/{path}"
	xray := []string{"OTEL_TRACES_EXPORTER=xray", "AWS_REGION=eu-west-1", "AWS_ENDPOINT_URL_XRAY=" + collector.URL}
	for name, exporter := range map[string][]string{read: otlp, "ursula-lambda": xray} {
		f := start(t, program, slices.Concat(settings, exporter)...)
		spans.child(t, spans.child(t, get(f.url, "?max_bytes=7"), name), "object/get")
		spans.child(t, spans.child(t, get(f.balancer, ""), name), read) // the node's
	}

	// Neither a missing secret nor a collector that hangs keeps a function from answering.
	hung := httptest.NewUnstartedServer(nil)
	t.Cleanup(hung.Close)
	for _, fault := range []string{"URSULA_OTLP_SECRET=" + key + ".missing", "URSULA_OTLP_ENDPOINT=http://" + hung.Listener.Addr().String()} {
		f := start(t, program, slices.Concat(settings, otlp, []string{fault})...)
		for _, base := range []string{f.balancer, f.url, f.balancer} {
			get(base, "?max_bytes=7")
		}
	}
}
