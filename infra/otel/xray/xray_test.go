package xray

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func TestSpansBecomeSegments(t *testing.T) {
	calls := make(chan []string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ TraceSegmentDocuments []string }
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			t.Error(err)
		}
		calls <- in.TraceSegmentDocuments
		_, _ = io.WriteString(w, `{"UnprocessedTraceSegments":[{"ErrorCode":"Throttled"}]}`)
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL_XRAY", server.URL)
	for _, name := range []string{"AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, "test")
	}
	exporter, err := Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	root := trace.SpanContext{}.WithTraceID(trace.TraceID{1, 15: 2}).WithSpanID(trace.SpanID{3})
	began, ended := time.UnixMilli(1500), time.UnixMilli(2000)
	spans := append(slices.Repeat(tracetest.SpanStubs{{
		Name: "object/get", SpanContext: root.WithSpanID(trace.SpanID{4}), Parent: root, StartTime: began, EndTime: ended,
		Status: sdktrace.Status{Code: codes.Error, Description: "late"},
	}}, maxDocuments), tracetest.SpanStub{
		Name: "GET /{bucket}", SpanKind: trace.SpanKindServer, SpanContext: root, StartTime: began, EndTime: ended,
		Resource: resource.NewSchemaless(attribute.String("service.name", "reader")),
		Attributes: []attribute.KeyValue{
			attribute.String("http.request.method", "GET"), attribute.String("url.path", "/a"),
			attribute.Int("http.response.status_code", 404), attribute.String("ursula.route", "stream"),
		},
	})
	if err := exporter.ExportSpans(t.Context(), spans.Snapshots()); err == nil || !strings.Contains(err.Error(), "Throttled") || len(calls) != 2 {
		t.Fatalf("%d calls, %v", len(calls), err)
	}
	const id, times = `"trace_id":"1-01000000-000000000000000000000002",`, `"start_time":1.5,"end_time":2,`
	for _, want := range []string{
		`{"name":"object/get","type":"subsegment",` + id + `"id":"0400000000000000","parent_id":"0300000000000000",` + times +
			`"fault":true,"metadata":{"default":{"otel.status_description":"late"}}}`,
		`{"name":"reader",` + id + `"id":"0300000000000000",` + times +
			`"error":true,"http":{"request":{"method":"GET","url":"/a"},"response":{"status":404}},"metadata":{"default":{"ursula.route":"stream"}}}`,
	} {
		if got := (<-calls)[0]; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
