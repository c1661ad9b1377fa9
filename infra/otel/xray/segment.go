package xray

import (
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.41.0"
	"go.opentelemetry.io/otel/trace"
)

// segment is a segment document of X-Ray.
type segment struct {
	Name   string  `json:"name"`
	Type   string  `json:"type,omitempty"`
	Trace  string  `json:"trace_id"`
	ID     string  `json:"id"`
	Parent string  `json:"parent_id,omitempty"`
	Start  float64 `json:"start_time"`
	End    float64 `json:"end_time"`
	Error  bool    `json:"error,omitempty"` // the client's
	Fault  bool    `json:"fault,omitempty"` // the server's

	HTTP     exchange                         `json:"http,omitzero"`
	Metadata map[string]map[attribute.Key]any `json:"metadata"`
}

// exchange has the fields of a request by which X-Ray filters traces.
type exchange struct {
	Request struct {
		Method string `json:"method"`
		URL    string `json:"url"`
	} `json:"request"`
	Response struct {
		Status int64 `json:"status"`
	} `json:"response,omitzero"`
}

// segmentOf turns the span of a request into a segment with the name of its service, and any other
// into a subsegment.
func segmentOf(s sdktrace.ReadOnlySpan) segment {
	id, rest := s.SpanContext().TraceID().String(), map[attribute.Key]any{}
	d := segment{
		Name:     s.Name(),
		Type:     "subsegment",
		Trace:    "1-" + id[:8] + "-" + id[8:],
		ID:       s.SpanContext().SpanID().String(),
		Start:    seconds(s.StartTime()),
		End:      seconds(s.EndTime()),
		Fault:    s.Status().Code == codes.Error,
		Metadata: map[string]map[attribute.Key]any{"default": rest},
	}
	if s.Parent().IsValid() {
		d.Parent = s.Parent().SpanID().String()
	}
	if why := s.Status().Description; why != "" {
		rest[semconv.OTelStatusDescriptionKey] = why
	}
	attributes := s.Attributes()
	if s.SpanKind() == trace.SpanKindServer {
		d.Type, attributes = "", slices.Concat(attributes, s.Resource().Attributes())
	}
	for _, a := range attributes {
		switch a.Key {
		case semconv.ServiceNameKey:
			d.Name = a.Value.AsString()
		case semconv.HTTPRequestMethodKey:
			d.HTTP.Request.Method = a.Value.AsString()
		case semconv.URLPathKey:
			d.HTTP.Request.URL = a.Value.AsString()
		case semconv.HTTPResponseStatusCodeKey:
			d.HTTP.Response.Status, d.Error = a.Value.AsInt64(), a.Value.AsInt64()/100 == 4
		default:
			rest[a.Key] = a.Value.AsInterface()
		}
	}
	return d
}

func seconds(t time.Time) float64 { return float64(t.UnixMicro()) / 1e6 }
