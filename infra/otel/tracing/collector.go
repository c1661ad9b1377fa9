package tracing

import (
	"context"
	"errors"
	"net/url"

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
		return otlptracehttp.NewClient(
			otlptracehttp.WithEndpointURL(endpoint),
			otlptracehttp.WithHeaders(headers),
			otlptracehttp.WithHTTPClient(otlp.HTTPClient(otlp.Traces)),
		), nil
	})
	return collector{client}, err
}

// Start implements otlptrace.Client.
func (c collector) Start(ctx context.Context) error { return c.client.Current().Start(ctx) }

// Stop implements otlptrace.Client.
func (c collector) Stop(ctx context.Context) error { return c.client.Current().Stop(ctx) }

// UploadTraces implements otlptrace.Client. It tries again at once after a broken connection: a
// suspended process has not seen the collector close an idle one.
func (c collector) UploadTraces(ctx context.Context, batch []*tracepb.ResourceSpans) error {
	return c.client.Send(ctx, func(client otlptrace.Client) error {
		err := client.UploadTraces(ctx, batch)
		if broken := new(url.Error); errors.As(err, &broken) && ctx.Err() == nil {
			err = client.UploadTraces(ctx, batch)
		}
		return err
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
