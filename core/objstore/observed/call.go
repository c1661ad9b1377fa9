package observed

import (
	"context"
	"errors"
	"io"
	"time"

	"ursula/core/base/trace"
	"ursula/core/objstore"
)

// call is one that is under way.
type call struct {
	of    *Store
	op    Operation
	span  trace.Span // nil if the request is not traced
	begun time.Time
}

func (b *Store) begin(ctx context.Context, op Operation, key string) call {
	c := call{of: b, op: op, begun: time.Now()}
	if b.options.Tracer == nil {
		return c
	}
	if request := b.options.Tracer.Span(ctx); request != nil {
		c.span = request.Child("object/"+op.String(), trace.Client, c.begun)
		c.span.Note(trace.Attribute{Key: "ursula.object", Text: key})
	}
	return c
}

// end counts the call, with the bytes of the object that it moved.
func (c call) end(size int, err error) {
	if answers(err) {
		err = nil
	}
	c.of.count[c.op].add(size, err == nil)
	now := time.Now()
	if c.of.options.Called != nil {
		c.of.options.Called(c.op, now.Sub(c.begun), err == nil)
	}
	if c.span != nil {
		c.span.End(now, err)
	}
}

// answers says that an error is the store's answer, or that the caller gave up.
func answers(err error) bool {
	return err == io.EOF || errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrConflict) || errors.Is(err, context.Canceled)
}
