package node

import (
	"context"
	"time"

	"ursula/core/base/trace"
	"ursula/core/replication/forward"
)

// confirm makes sure that what is read from the replica next is current. Without a replica here
// there is nothing to do: the node that is asked makes sure.
func (g *nodeGroup) confirm(ctx context.Context) error {
	if g.remote != nil {
		return nil
	}
	ctx, cancel := g.awaitElection(ctx)
	defer cancel()
	span := g.confirming(ctx)
	err := g.engine.Confirm(ctx)
	if span != nil {
		span.End(time.Now(), err)
	}
	return err
}

// current is confirm for reads that can do without a leader. It does not wait for an election.
func (g *nodeGroup) current(ctx context.Context) bool {
	e, ok := g.engine.(*forward.Engine)
	if !ok {
		return false
	}
	span := g.confirming(ctx)
	current := e.Current(ctx)
	if span != nil {
		span.End(time.Now(), nil)
	}
	return current
}

// confirming begins the span of a confirmation, nil if its request is not
// traced.
func (g *nodeGroup) confirming(ctx context.Context) trace.Span {
	t := g.node.options.Tracer
	if t == nil {
		return nil
	}
	request := t.Span(ctx)
	if request == nil {
		return nil
	}
	span := request.Child("confirm", trace.Internal, time.Now())
	span.Note(trace.Attribute{Key: "ursula.group", Number: int64(g.id)})
	return span
}
