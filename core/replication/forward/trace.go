package forward

import (
	"context"
	"encoding/binary"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/base/trace"
)

// Trace enables tracing of forwarded requests, and propagates the trace context to the leader. Call
// it before the first Propose.
func (s *sender) Trace(t trace.Tracer) { s.tracer = t }

// Trace makes the server continue the traces of forwarded requests. Use it before the server
// answers its first request.
func (s *Server) Trace(t trace.Tracer) { s.tracer = t }

// traced starts the span of a call to the leader. It returns the call's encoded header, which
// includes the trace context, and the span. If the request is not traced, the header has only the
// group id, and the span is nil.
func (s *sender) traced(ctx context.Context, leader string, m rpc.Method) (head []byte, call trace.Span) {
	call = s.span(ctx, leader, m)
	return s.appendHead(nil, call), call
}

// appendHead appends the header of a call, whose span is nil unless it is traced.
func (s *sender) appendHead(dst []byte, call trace.Span) []byte {
	if call == nil {
		return binary.LittleEndian.AppendUint32(dst, s.id)
	}
	return appendContext(binary.LittleEndian.AppendUint32(dst, s.id|hasTrace), call.Context())
}

// tracedQuery inserts the trace context into an encoded query, after the group id. If the request
// is not traced, it returns the query unchanged.
//
// Queries with identical bytes can share one response (see Plans). The trace context makes a
// query's bytes unique, so a traced query always gets its own response.
func (s *sender) tracedQuery(ctx context.Context, leader string, query []byte) ([]byte, trace.Span) {
	call := s.span(ctx, leader, rpc.Plan)
	if call == nil {
		return query, nil
	}
	return append(s.appendHead(nil, call), query[groupBytes:]...), call
}

// span starts the span of a call to a node. It returns nil if the request is not traced.
func (s *sender) span(ctx context.Context, leader string, m rpc.Method) trace.Span {
	if s.tracer == nil {
		return nil
	}
	request := s.tracer.Span(ctx)
	if request == nil {
		return nil
	}
	call := request.Child(spanName(m), trace.Client, time.Now())
	call.Note(trace.Attribute{Key: "ursula.peer", Text: leader}, trace.Attribute{Key: "ursula.group", Number: int64(s.id)})
	return call
}

func endSpan(s trace.Span, err error) {
	if s != nil {
		s.End(time.Now(), err)
	}
}

// resume starts a span that continues the calling node's trace. The span is nil if the call is not
// traced.
func (s *Server) resume(ctx context.Context, c *trace.Context, m rpc.Method) (context.Context, trace.Span) {
	if s.tracer == nil || c == nil {
		return ctx, nil
	}
	return s.tracer.Continue(ctx, *c, spanName(m))
}

func spanName(m rpc.Method) string {
	switch m {
	case rpc.Drive:
		return "forward/drive"
	case rpc.Plan:
		return "forward/plan"
	}
	return "forward/propose"
}

// hasTrace is a flag bit in the group id field of a call's header. It means that a trace context
// follows. Real group ids never use this bit.
const hasTrace = 1 << 31

const (
	groupBytes   = 4
	contextBytes = 16 + 8 + 1 + 2
	maxState     = 512 // the tracestate size that W3C Trace Context recommends to propagate
)

// appendContext encodes a trace context. It omits a tracestate that is longer than maxState.
func appendContext(dst []byte, c trace.Context) []byte {
	if len(c.State) > maxState {
		c.State = ""
	}
	dst = append(append(append(dst, c.Trace[:]...), c.Span[:]...), c.Flags)
	return append(binary.LittleEndian.AppendUint16(dst, uint16(len(c.State))), c.State...)
}

// cutGroup decodes the header of a call: the group id and an optional trace context. It also
// returns the remaining bytes.
func cutGroup(src []byte) (group uint32, c *trace.Context, rest []byte, err error) {
	if len(src) < groupBytes {
		return 0, nil, nil, errWire
	}
	group, rest = binary.LittleEndian.Uint32(src), src[groupBytes:]
	if group&hasTrace != 0 {
		group &^= hasTrace
		c, rest, err = cutContext(rest)
	}
	return group, c, rest, err
}

// cutContext decodes a trace context, and returns the remaining bytes.
func cutContext(src []byte) (*trace.Context, []byte, error) {
	if len(src) < contextBytes {
		return nil, nil, errWire
	}
	c := &trace.Context{Trace: [16]byte(src), Span: [8]byte(src[16:]), Flags: src[24]}
	size := int(binary.LittleEndian.Uint16(src[25:]))
	src = src[contextBytes:]
	if size > maxState || size > len(src) {
		return nil, nil, errWire
	}
	c.State = string(src[:size])
	return c, src[size:], nil
}
