package tracing

import (
	"context"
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
	"ursula/infra/otel/otlp"
)

// routeKey distinguishes live reads from other requests with the same http.route.
const routeKey = attribute.Key("ursula.route")

// slow is the duration from which a request that is not traced gets a span afterwards.
const slow = time.Second

// Begin starts the span of a request, and returns the request to use from then on. The span is nil
// if the request is not traced.
func (t *Traces) Begin(r *http.Request, began time.Time) (*http.Request, trace.Span) {
	if t == nil || !t.shouldSample(r, began) {
		return r, nil
	}
	ctx, span := t.start(r, began)
	return r.WithContext(ctx), span
}

// shouldSample decides whether a request is traced. Without a ceiling it follows the traceparent
// header, or else samples at random.
func (t *Traces) shouldSample(r *http.Request, now time.Time) bool {
	if t.ceiling != nil {
		return t.ceiling.shareOf(r.Header, t.ignoreParent).take(now)
	}
	if _, found := r.Header["Traceparent"]; found && !t.ignoreParent {
		if from := trace.SpanContextFromContext(t.extract(r)); from.IsValid() {
			return from.IsSampled()
		}
	}
	return t.sampleRandomly()
}

// extract returns the context of a request, with the client's span if it names one.
func (t *Traces) extract(r *http.Request) context.Context {
	return t.parent.Extract(r.Context(), propagation.HeaderCarrier(r.Header))
}

func (t *Traces) start(r *http.Request, began time.Time) (context.Context, trace.Span) {
	return t.tracer.Start(t.extract(r), t.name(r), trace.WithTimestamp(began), trace.WithSpanKind(trace.SpanKindServer))
}

// Abandon undoes Begin for a request that will begin again. Its span is never ended, and so is not
// exported.
func (t *Traces) Abandon(s trace.Span, r *http.Request) {
	if s != nil && t.ceiling != nil {
		t.ceiling.shareOf(r.Header, t.ignoreParent).refund()
	}
}

// shouldSampleLate decides whether a request that was not traced gets a span because it failed or
// was slow. That span has no children: to have them, every request would have to record its steps.
func (t *Traces) shouldSampleLate(r *http.Request, status int, took time.Duration, began time.Time) bool {
	if t == nil || t.ceiling == nil {
		return false
	}
	notable := status == 0 || status >= http.StatusInternalServerError || took >= slow && !t.routes.Waits(r)
	return notable && t.ceiling.notable.take(began.Add(took))
}

// isKnown reports whether the protocol has a method.
func isKnown(method string) bool {
	switch method {
	case http.MethodPost, http.MethodGet, http.MethodPut, http.MethodHead, http.MethodDelete, http.MethodPatch, http.MethodOptions:
		return true
	}
	return false
}

// name returns a span name of low cardinality: the method and the route template.
func (t *Traces) name(r *http.Request) string {
	name := r.Method
	if !isKnown(name) {
		name = "HTTP"
	}
	if template := t.routes.Template(r); template != "" {
		name += " " + template
	}
	return name
}

// maxAttributeCount is the most attributes that describe and Finish set.
const maxAttributeCount = 12

// describe returns the span attributes of a request.
func (t *Traces) describe(r *http.Request) []attribute.KeyValue {
	attributes := make([]attribute.KeyValue, 0, maxAttributeCount)
	if !isKnown(r.Method) {
		attributes = append(attributes, semconv.HTTPRequestMethodOther, semconv.HTTPRequestMethodOriginal(otlp.ValidText(r.Method)))
	} else {
		attributes = append(attributes, semconv.HTTPRequestMethodKey.String(r.Method))
	}
	if template := t.routes.Template(r); template != "" {
		attributes = append(attributes, semconv.HTTPRoute(template))
	}
	attributes = append(attributes, routeKey.String(t.routes.Names[t.routes.Of(r)]),
		semconv.URLScheme(scheme(r)), semconv.URLPath(otlp.ValidText(r.URL.Path)),
		semconv.NetworkProtocolVersion(version(r)))
	if r.URL.RawQuery != "" {
		attributes = append(attributes, semconv.URLQuery(otlp.ValidText(redact.Query(r.URL.RawQuery))))
	}
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		attributes = append(attributes, semconv.ClientAddress(host))
	} else if net.ParseIP(r.RemoteAddr) != nil { // Lambda provides no port
		attributes = append(attributes, semconv.ClientAddress(r.RemoteAddr))
	}
	if agent := r.UserAgent(); agent != "" {
		attributes = append(attributes, semconv.UserAgentOriginal(otlp.ValidText(agent)))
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

// Finish ends the span of a request, if it has one or gets one now. Status 0 is an abort.
// Attributes are all set here, because the SDK copies them each time.
func (t *Traces) Finish(s trace.Span, r *http.Request, status int, took time.Duration, began time.Time) {
	if s == nil {
		if !t.shouldSampleLate(r, status, took, began) {
			return
		}
		_, s = t.start(r, began)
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

// Inject adds the trace of ctx to the headers of a request, and reports whether there is one.
func (t *Traces) Inject(ctx context.Context, h http.Header) bool {
	if t == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return false
	}
	t.parent.Inject(ctx, propagation.HeaderCarrier(h))
	return true
}

// Forwarded returns a view of t for requests from other servers. It continues all their traces and
// starts none.
func (t *Traces) Forwarded() *Traces {
	forwarded := *t
	forwarded.sample, forwarded.ignoreParent, forwarded.ceiling = 0, false, nil
	return &forwarded
}
