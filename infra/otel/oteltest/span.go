package oteltest

import (
	"encoding/hex"
	"strconv"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	spans "go.opentelemetry.io/proto/otlp/trace/v1"
)

// Span is a received span, with its ids and attributes as strings.
type Span struct {
	Trace, ID, Parent string // hexadecimal ids; Parent is empty for a root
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
		Trace:      hex.EncodeToString(s.TraceId),
		ID:         hex.EncodeToString(s.SpanId),
		Parent:     hex.EncodeToString(s.ParentSpanId),
		Name:       s.Name,
		Kind:       s.Kind.String(),
		State:      s.TraceState,
		Service:    about["service.name"],
		Instance:   about["service.instance.id"],
		Failed:     s.Status.GetCode() == spans.Status_STATUS_CODE_ERROR,
		Began:      s.StartTimeUnixNano,
		Ended:      s.EndTimeUnixNano,
		Attributes: attributeStrings(s.Attributes),
		Links:      ids(s.Links),
	}
}

func ids(links []*spans.Span_Link) (all []string) {
	for _, l := range links {
		all = append(all, hex.EncodeToString(l.SpanId))
	}
	return all
}

func attributeStrings(attributes []*common.KeyValue) map[string]string {
	values := make(map[string]string, len(attributes))
	for _, a := range attributes {
		switch v := a.Value.Value.(type) {
		case *common.AnyValue_StringValue:
			values[a.Key] = v.StringValue
		case *common.AnyValue_IntValue:
			values[a.Key] = strconv.FormatInt(v.IntValue, 10)
		}
	}
	return values
}
