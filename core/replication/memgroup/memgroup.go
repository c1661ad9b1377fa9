// Package memgroup is the engine without replication. It applies commands in memory, and its state
// is lost when the process exits.
//
// It uses the same batcher and command encoding as the replicated engines, so that it behaves like
// them.
package memgroup

import (
	"context"

	"ursula/core/base/trace"
	"ursula/core/replication/group"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Engine is a group.Engine without a log or durable storage.
type Engine struct {
	batcher *group.Batcher
	replica *group.Replica
}

// New returns the engine of a group, which begins empty.
func New(id uint32, observer group.Observer) *Engine {
	replica := group.NewReplica(id, slot.All(), observer)
	replica.Lead(true)
	e := &Engine{replica: replica}
	e.batcher = group.NewBatcher(e.submit)
	return e
}

// Trace turns on tracing of commands. Call it before the first Propose.
func (e *Engine) Trace(t trace.Tracer, about ...trace.Attribute) { e.batcher.Trace(t, about...) }

func (e *Engine) submit(entry []byte) ([]stream.Result, error) {
	t := e.batcher.Timings(entry)
	t.Reached(group.Committed)
	return e.replica.ApplyEntry(0, 0, entry, t)
}

// Propose implements group.Engine.
func (e *Engine) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	return e.batcher.Propose(ctx, c)
}

// Begin implements group.Engine.
func (e *Engine) Begin(proposals []*group.Proposal, reply group.Reply) error {
	return e.batcher.Begin(proposals, reply)
}

// Confirm implements group.Engine. It always succeeds, because no other node can be the leader.
func (e *Engine) Confirm(context.Context) error { return nil }

// Replica implements group.Engine.
func (e *Engine) Replica() *group.Replica { return e.replica }

// Leads implements group.Engine.
func (e *Engine) Leads() bool { return true }

// Term implements group.Engine.
func (e *Engine) Term() uint64 { return 1 }

// Compact implements group.Engine. There is no log.
func (e *Engine) Compact(context.Context) error { return nil }

// Close implements group.Engine.
func (e *Engine) Close() error {
	e.batcher.Close()
	return nil
}
