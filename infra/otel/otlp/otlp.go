// Package otlp has what the exports of traces and of metrics share: where they go, how they name
// the server, and how their credentials stay out of the log.
package otlp

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	semconv "go.opentelemetry.io/otel/semconv/v1.41.0"
)

// Scope names the origin of all spans and instruments.
const Scope = "ursula/infra/otel"

// SignalURL returns the URL for one signal: its own, or a path below the endpoint, or "".
func SignalURL(own, endpoint, path string) string {
	if own != "" || endpoint == "" {
		return own
	}
	return strings.TrimSuffix(endpoint, "/") + path
}

// Describe returns the resource that identifies this server. OTEL_RESOURCE_ATTRIBUTES may add to
// it.
func Describe(ctx context.Context, service, instance string) (*resource.Resource, error) {
	about, err := resource.New(ctx,
		resource.WithSchemaURL(semconv.SchemaURL),
		resource.WithAttributes(semconv.ServiceName(cmp.Or(service, "ursula")), semconv.ServiceInstanceID(instance)),
		resource.WithFromEnv(),
	)
	if err != nil {
		return nil, fmt.Errorf("describe this server to the collector: %w", err)
	}
	return resource.NewWithAttributes(about.SchemaURL(), ValidLabels(about.Attributes())...), nil
}

// ValidText replaces invalid bytes. The exporters would send an attribute that is not UTF-8 as
// bytes, which backends do not show or search as text.
func ValidText(s string) string { return strings.ToValidUTF8(s, string(utf8.RuneError)) }

// ValidLabels repairs the attributes of a metric or a resource in place, and returns them.
func ValidLabels(labels []attribute.KeyValue) []attribute.KeyValue {
	for i, l := range labels {
		labels[i].Key = attribute.Key(ValidText(string(l.Key)))
		if l.Value.Type() == attribute.STRING {
			labels[i].Value = attribute.StringValue(ValidText(l.Value.AsString()))
		}
	}
	return labels
}
