package tracing

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	port "ursula/core/base/trace"
	"ursula/infra/otel/otlp"
)

// tracer lets the core add spans to the traces of requests.
type tracer struct {
	tracer  trace.Tracer
	queue   *queue   // export queue for steps, which bypass the SDK
	ceiling *ceiling // nil: none
}

var _ port.Tracer = tracer{}

// Tracer continues the traces of requests. It is nil if nothing is traced.
func (t *Traces) Tracer() port.Tracer {
	if t == nil {
		return nil
	}
	return tracer{t.tracer, t.queue, t.ceiling}
}

// Span implements port.Tracer.
func (t tracer) Span(ctx context.Context) port.Span {
	if s := trace.SpanFromContext(ctx); s.IsRecording() {
		return span{t, s}
	}
	return nil
}

// Continue implements port.Tracer. The ceiling does not apply, because the server that started the
// trace has applied its own.
func (t tracer) Continue(ctx context.Context, from port.Context, name string) (context.Context, port.Span) {
	parent := remote(from)
	if !parent.IsValid() || !parent.IsSampled() {
		return ctx, nil
	}
	ctx, s := t.tracer.Start(trace.ContextWithRemoteSpanContext(ctx, parent), name, trace.WithSpanKind(trace.SpanKindServer))
	return ctx, span{t, s}
}

// Begin implements port.Tracer.
func (t tracer) Begin(ctx context.Context, name string, of []port.Context) (context.Context, port.Span) {
	if t.ceiling != nil && !t.ceiling.flushes.take(time.Now()) {
		return ctx, nil
	}
	links := make([]trace.Link, len(of))
	for i, c := range of {
		links[i].SpanContext = remote(c)
	}
	ctx, s := t.tracer.Start(ctx, name, trace.WithNewRoot(), trace.WithLinks(links...))
	return ctx, span{t, s}
}

// remote converts the context of another node or trace to a SpanContext.
func remote(c port.Context) trace.SpanContext {
	state, _ := trace.ParseTraceState(c.State) // one that cannot be read is left out
	return trace.NewSpanContext(trace.SpanContextConfig{
		TraceID:    c.Trace,
		SpanID:     c.Span,
		TraceFlags: trace.TraceFlags(c.Flags),
		TraceState: state,
		Remote:     true,
	})
}

// span implements port.Span.
type span struct {
	of   tracer
	span trace.Span
}

// Context implements port.Span.
func (s span) Context() port.Context {
	c := s.span.SpanContext()
	return port.Context{Trace: c.TraceID(), Span: c.SpanID(), Flags: byte(c.TraceFlags()), State: c.TraceState().String()}
}

// Child implements port.Span.
func (s span) Child(name string, k port.Kind, began time.Time) port.Span {
	kind := trace.SpanKindInternal
	if k == port.Client {
		kind = trace.SpanKindClient
	}
	_, child := s.of.tracer.Start(trace.ContextWithSpan(context.Background(), s.span), name,
		trace.WithTimestamp(began), trace.WithSpanKind(kind))
	return span{s.of, child}
}

// Step implements port.Span.
func (s span) Step(name string, began, ended time.Time) {
	if parent, ok := s.span.(sdk.ReadOnlySpan); ok {
		s.of.queue.OnEnd(newStep(parent, name, began, ended))
	}
}

// Link implements port.Span.
func (s span) Link(to port.Context) { s.span.AddLink(trace.Link{SpanContext: remote(to)}) }

// Note implements port.Span.
func (s span) Note(attributes ...port.Attribute) {
	converted := make([]attribute.KeyValue, len(attributes))
	for i, a := range attributes {
		converted[i] = attribute.Int64(a.Key, a.Number)
		if a.Text != "" {
			converted[i] = attribute.String(a.Key, otlp.ValidText(a.Text))
		}
	}
	s.span.SetAttributes(converted...)
}

// End implements port.Span.
func (s span) End(at time.Time, err error) {
	if err != nil {
		s.span.SetStatus(codes.Error, err.Error())
	}
	s.span.End(trace.WithTimestamp(at))
}

// step is an immutable, finished span with only a name and times. It avoids the 20 allocations of
// the SDK's mutable span, and inherits its resource and scope from its parent.
type step struct {
	sdk.ReadOnlySpan
	name         string
	id           trace.SpanID
	began, ended time.Time
}

func newStep(parent sdk.ReadOnlySpan, name string, began, ended time.Time) *step {
	s := &step{ReadOnlySpan: parent, name: name, began: began, ended: ended}
	binary.NativeEndian.PutUint64(s.id[:], rand.Uint64()|1) // 0 is invalid
	return s
}

// Name implements sdk.ReadOnlySpan, as the other methods do.
func (s *step) Name() string { return s.name }

// SpanContext is in the parent's trace.
func (s *step) SpanContext() trace.SpanContext { return s.Parent().WithSpanID(s.id) }

// Parent returns the context of the enclosing span.
func (s *step) Parent() trace.SpanContext { return s.ReadOnlySpan.SpanContext() }

func (s *step) SpanKind() trace.SpanKind         { return trace.SpanKindInternal }
func (s *step) StartTime() time.Time             { return s.began }
func (s *step) EndTime() time.Time               { return s.ended }
func (s *step) Attributes() []attribute.KeyValue { return nil }
func (s *step) Links() []sdk.Link                { return nil }
func (s *step) Events() []sdk.Event              { return nil }
func (s *step) Status() sdk.Status               { return sdk.Status{} }
func (s *step) ChildSpanCount() int              { return 0 }
