package tracing

import (
	"context"
	"os"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"ursula/infra/otel/otlp"
)

// collector sends spans by OTLP over HTTP.
type collector struct {
	client *otlp.Client[otlptrace.Client]
}

func openCollector(endpoint string, secret otlp.Secret) (collector, error) {
	client, err := otlp.NewClient(otlp.Traces, secret, func(headers map[string]string) (otlptrace.Client, error) {
		options := append(retryOptions(), otlptracehttp.WithEndpointURL(endpoint), otlptracehttp.WithHeaders(headers))
		return otlptracehttp.NewClient(options...), nil
	})
	return collector{client}, err
}

// retryOptions make the exporter retry for sendTimeout, unless a variable sets another timeout. The
// first retry comes at once, because a suspended process has not seen the collector close an idle
// connection, and has little time for its spans.
func retryOptions() []otlptracehttp.Option {
	options := []otlptracehttp.Option{otlptracehttp.WithRetry(otlptracehttp.RetryConfig{
		Enabled: true, InitialInterval: 50 * time.Millisecond, MaxInterval: 5 * time.Second,
	})}
	if os.Getenv("OTEL_EXPORTER_OTLP_TIMEOUT") == "" && os.Getenv("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT") == "" {
		options = append(options, otlptracehttp.WithTimeout(sendTimeout))
	}
	return options
}

// Start implements otlptrace.Client.
func (c collector) Start(ctx context.Context) error { return c.client.Current().Start(ctx) }

// Stop implements otlptrace.Client.
func (c collector) Stop(ctx context.Context) error { return c.client.Current().Stop(ctx) }

// UploadTraces implements otlptrace.Client.
func (c collector) UploadTraces(ctx context.Context, batch []*tracepb.ResourceSpans) error {
	return c.client.Send(ctx, func(client otlptrace.Client) error {
		return client.UploadTraces(ctx, batch)
	})
}

// collectorExporter also sends an empty batch, which the SDK's exporter skips. That shows whether
// the collector answers.
type collectorExporter struct {
	*otlptrace.Exporter
	to collector
}

// ExportSpans implements sdktrace.SpanExporter.
func (e collectorExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	if len(spans) == 0 {
		return e.to.UploadTraces(ctx, nil)
	}
	return e.Exporter.ExportSpans(ctx, spans)
}
