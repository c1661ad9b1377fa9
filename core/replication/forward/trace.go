package forward

import (
	"context"
	"encoding/binary"
	"time"

	"ursula/core/base/rpc"

	"ursula/core/base/trace"
)

// Trace continues the traces of commands on the node that carries them out. Call it before
// the first Propose.
func (s *sender) Trace(t trace.Tracer) { s.tracer = t }

// Trace continues the traces of other nodes' commands. Call it before the first call.
func (s *Server) Trace(t trace.Tracer) { s.tracer = t }

// traced returns the head of a call to a node, and the span of the call, nil if it is not
// traced.
func (s *sender) traced(ctx context.Context, leader string, m rpc.Method) (head []byte, call trace.Span) {
	if call = s.span(ctx, leader, m); call == nil {
		return proposeHead(s.id), nil
	}
	return appendContext(proposeHead(s.id|hasTrace), call.Context()), call
}

// tracedQuery is traced for an encoded query, which begins with its group. A traced one equals
// no other, so it has an answer of its own.
func (s *sender) tracedQuery(ctx context.Context, leader string, query []byte) ([]byte, trace.Span) {
	call := s.span(ctx, leader, rpc.Plan)
	if call == nil {
		return query, nil
	}
	return append(appendContext(proposeHead(s.id|hasTrace), call.Context()), query[groupBytes:]...), call
}

// span begins the span of a call to a node, nil if its request is not traced.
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

// endSpan ends a span, if there is one.
func endSpan(s trace.Span, err error) {
	if s != nil {
		s.End(time.Now(), err)
	}
}

// resume continues the trace of the caller.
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

// hasTrace marks the group of a call whose head has a trace context. No group has a number
// as high.
const hasTrace = 1 << 31

const (
	groupBytes   = 4
	contextBytes = 16 + 8 + 1 + 2
	maxState     = 512 // what the recommendation asks to be passed on
)

// appendContext leaves out a state that is too long: the trace goes on without.
func appendContext(dst []byte, c trace.Context) []byte {
	if len(c.State) > maxState {
		c.State = ""
	}
	dst = append(append(append(dst, c.Trace[:]...), c.Span[:]...), c.Flags)
	return append(binary.LittleEndian.AppendUint16(dst, uint16(len(c.State))), c.State...)
}

// cutGroup reads the group of a call, and its context if it has one, and returns what follows.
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

// cutContext reads a context and returns what follows it.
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
