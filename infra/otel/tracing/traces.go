package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.41.0"
	"go.opentelemetry.io/otel/trace"

	"ursula/infra/otel/otlp"
)

// Options say which requests are traced, and where the spans go.
type Options struct {
	// Endpoint is the base URL of an OTLP/HTTP collector, to which /v1/traces is appended. Empty:
	// nothing is traced. The exporter's environment variables, such as OTEL_EXPORTER_OTLP_HEADERS,
	// also apply.
	Endpoint string
	// URL is where spans go, if not below Endpoint.
	URL string
	// Secret is sent to the collector, also with metrics.
	Secret otlp.Secret
	// Exporter, if not nil, gets the spans in place of a collector.
	Exporter sdktrace.SpanExporter
	// Off turns traces off, and leaves Endpoint to the metrics.
	Off bool
	// IgnoreParent applies Sample also to requests with a traceparent header.
	IgnoreParent bool
	// Sample is the fraction of requests without a traceparent header that are traced.
	Sample float64
	// Ceiling replaces Sample: the server starts at most one trace a second, whatever clients ask
	// for.
	Ceiling bool
	// Service is service.name. Empty: ursula.
	Service string
	// Instance is service.instance.id.
	Instance string
}

const (
	// sendAfter is the batching delay.
	sendAfter = time.Second
	// batchSize is the number of queued spans that triggers an immediate export.
	batchSize = 512
	// sendTimeout bounds how long the collector may take for a batch, attempts included.
	sendTimeout = 30 * time.Second
	// maxWaiting bounds the spans that are queued or being sent. Further spans are dropped, so that
	// requests never wait for the collector.
	maxWaiting = 2048
	// maxAttribute bounds the characters of an attribute, unless a variable sets another limit.
	// Collectors refuse a batch that is too large, and clients choose paths and user agents.
	maxAttribute = 2048
)

// Traces starts and exports the traces of requests. A nil *Traces traces nothing.
type Traces struct {
	provider *sdktrace.TracerProvider
	exporter sdktrace.SpanExporter
	tracer   trace.Tracer
	parent   propagation.TraceContext
	sample   float64
	ceiling  *ceiling // nil: sample and the clients decide
	routes   Routes
	queue    *queue

	ignoreParent bool
}

// Open starts tracing, or returns nil if it is disabled. The collector need not be reachable yet.
func Open(o Options, routes Routes, counts *Counts, log *slog.Logger) (*Traces, error) {
	url := otlp.SignalURL(o.URL, o.Endpoint, "/v1/traces")
	if url == "" && o.Exporter == nil || o.Off {
		return nil, nil
	}
	otlp.RouteSDKLog(log)
	ctx := context.Background()
	about, err := otlp.Describe(ctx, o.Service, o.Instance)
	if err != nil {
		return nil, err
	}
	exporter, err := o.exporter(ctx, url)
	if err != nil {
		return nil, fmt.Errorf("open trace exporter: %w", err)
	}
	t := &Traces{exporter: exporter, sample: o.Sample, routes: routes, queue: newQueue(exporter, counts, log), ignoreParent: o.IgnoreParent}
	if o.Ceiling {
		t.ceiling = newCeiling(time.Now())
	}
	limits := sdktrace.NewSpanLimits()
	if limits.AttributeValueLengthLimit < 0 {
		limits.AttributeValueLengthLimit = maxAttribute
	}
	t.provider = sdktrace.NewTracerProvider(
		sdktrace.WithRawSpanLimits(limits),
		sdktrace.WithResource(about),
		sdktrace.WithSampler(sdktrace.AlwaysSample()), // Begin has decided
		sdktrace.WithSpanProcessor(t.queue),
	)
	t.tracer = t.provider.Tracer(otlp.Scope, trace.WithSchemaURL(semconv.SchemaURL))
	return t, nil
}

func (o Options) exporter(ctx context.Context, url string) (sdktrace.SpanExporter, error) {
	if o.Exporter != nil {
		return o.Exporter, nil
	}
	c, err := openCollector(url, o.Secret)
	if err != nil {
		return nil, err
	}
	exporter, err := otlptrace.New(ctx, c)
	return collectorExporter{exporter, c}, err
}

func (t *Traces) sampleRandomly() bool { return t.sample > 0 && rand.Float64() < t.sample }

// Flush exports the queued spans.
func (t *Traces) Flush(ctx context.Context) error { return t.queue.ForceFlush(ctx) }

// Close exports the queued spans and stops. If ctx ends first, it drops them without waiting for
// the collector.
func (t *Traces) Close(ctx context.Context) error {
	if t == nil {
		return nil
	}
	err := t.provider.Shutdown(ctx)
	if err != nil {
		_ = t.exporter.Shutdown(context.Background()) // aborts the export in progress
	}
	return err
}
