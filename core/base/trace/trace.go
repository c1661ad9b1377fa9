// Package trace defines the core's interfaces for distributed tracing, independent of any library.
// infra/otel implements them.
//
// Invariants:
//   - a nil Tracer disables tracing, at the cost of one comparison;
//   - a nil Span means that a request is not sampled; its methods must not be called.
package trace

import (
	"context"
	"time"
)

// Tracer creates spans. Its methods may be called concurrently.
type Tracer interface {
	// Span returns the current span of ctx, or nil if the request is not sampled.
	Span(ctx context.Context) Span
	// Continue starts a child of another node's span. It returns a nil Span if that is not sampled.
	Continue(ctx context.Context, from Context, name string) (context.Context, Span)
	// Begin starts a new trace for work done on behalf of several spans, and links to them. It
	// returns a nil Span if the server may start no more traces for now.
	Begin(ctx context.Context, name string, of []Context) (context.Context, Span)
}

// Span is an operation of a sampled request. Its methods may be called
// concurrently; after End they have no effect.
type Span interface {
	// Context returns the span's context, for propagation.
	Context() Context
	// Child starts a child span. began may be in the past.
	Child(name string, k Kind, began time.Time) Span
	// Step records a finished child span that has only a name and times. It is much cheaper than
	// Child.
	Step(name string, began, ended time.Time)
	// Link adds a link to a span of another trace.
	Link(to Context)
	// Note adds attributes.
	Note(attributes ...Attribute)
	// End ends the span; err is why the operation failed, or nil.
	End(at time.Time, err error)
}

// Kind is a span kind, as in OpenTelemetry.
type Kind uint8

// The span kinds.
const (
	Internal Kind = iota // a part of what this node does
	Client               // a request to another node, and the wait for its answer
)

// Attribute is a key with a string or integer value.
type Attribute struct {
	Key    string
	Text   string
	Number int64 // used if Text is empty
}

// Context identifies a span (W3C Trace Context).
type Context struct {
	Trace [16]byte
	Span  [8]byte
	Flags byte
	State string // the tracestate header, as it came
}
