package otel

import (
	"net"
	"net/http"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.41.0"
	"go.opentelemetry.io/otel/trace"

	"ursula/core/base/redact"
)

// routeKey tells live readers from others of the same http.route.
const routeKey = attribute.Key("ursula.route")

// begin begins the span of a request, which goes on as the one returned. The
// span is nil if the request is not traced: its client decides by the header
// traceparent, and chance where there is none.
func (t *traces) begin(r *http.Request, began time.Time) (*http.Request, trace.Span) {
	if t == nil {
		return r, nil
	}
	ctx, from := r.Context(), trace.SpanContext{}
	if _, found := r.Header["Traceparent"]; found {
		ctx = t.parent.Extract(ctx, propagation.HeaderCarrier(r.Header))
		from = trace.SpanContextFromContext(ctx)
	}
	if decided := from.IsValid() && !t.ignoreParent; decided && !from.IsSampled() || !decided && !t.chosen() {
		return r, nil
	}
	ctx, span := t.tracer.Start(ctx, t.name(r), trace.WithTimestamp(began), trace.WithSpanKind(trace.SpanKindServer))
	return r.WithContext(ctx), span
}

// name names a request by what many have in common.
func (t *traces) name(r *http.Request) string {
	name := methods[methodIndex(r.Method)]
	if name == other {
		name = "HTTP"
	}
	if template := t.routes.Template(r); template != "" {
		name += " " + template
	}
	return name
}

// mostAttributes is how many describe and finish give a request.
const mostAttributes = 12

// describe returns the rest of a request.
func (t *traces) describe(r *http.Request) []attribute.KeyValue {
	attributes := make([]attribute.KeyValue, 0, mostAttributes)
	if method := methods[methodIndex(r.Method)]; method == other {
		attributes = append(attributes, semconv.HTTPRequestMethodOther, semconv.HTTPRequestMethodOriginal(r.Method))
	} else {
		attributes = append(attributes, semconv.HTTPRequestMethodKey.String(method))
	}
	if template := t.routes.Template(r); template != "" {
		attributes = append(attributes, semconv.HTTPRoute(template))
	}
	attributes = append(attributes, routeKey.String(t.routes.Names[t.routes.Of(r)]),
		semconv.URLScheme(scheme(r)), semconv.URLPath(r.URL.Path),
		semconv.NetworkProtocolVersion(version(r)))
	if r.URL.RawQuery != "" {
		attributes = append(attributes, semconv.URLQuery(redact.Query(r.URL.RawQuery)))
	}
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		attributes = append(attributes, semconv.ClientAddress(host))
	}
	if agent := r.UserAgent(); agent != "" {
		attributes = append(attributes, semconv.UserAgentOriginal(agent))
	}
	return attributes
}

// scheme is that of the client, also behind a trusted proxy.
func scheme(r *http.Request) string {
	if r.TLS != nil || r.URL.Scheme == "https" {
		return "https"
	}
	return "http"
}

// version is 1.0, 1.1 or 2.
func version(r *http.Request) string {
	if r.ProtoMajor > 1 {
		return strconv.Itoa(r.ProtoMajor)
	}
	return strconv.Itoa(r.ProtoMajor) + "." + strconv.Itoa(r.ProtoMinor)
}

// finish ends the span of a request, if there is one. Status 0 is an abort. Attributes are all
// set here, because the SDK copies them each time.
func (t *traces) finish(s trace.Span, r *http.Request, status int, took time.Duration, began time.Time) {
	if s == nil {
		return
	}
	attributes := t.describe(r)
	if status > 0 {
		attributes = append(attributes, semconv.HTTPResponseStatusCode(status))
	}
	switch {
	case status == 0:
		attributes = append(attributes, semconv.ErrorTypeKey.String("aborted"))
		s.SetStatus(codes.Error, "aborted")
	case status >= http.StatusInternalServerError:
		attributes = append(attributes, semconv.ErrorTypeKey.String(strconv.Itoa(status)))
		s.SetStatus(codes.Error, "")
	}
	s.SetAttributes(attributes...)
	s.End(trace.WithTimestamp(began.Add(took)))
}
