package node

import (
	"context"
	"sync"
	"time"

	"ursula/core/base/trace"
)

// maxTracedWrites bounds the writes to a group to which a flush links.
const maxTracedWrites = 32

// tracedWrites are traced writes that no flush of their group has followed yet.
type tracedWrites struct {
	mu    sync.Mutex
	spans []trace.Context
}

func (w *tracedWrites) add(c trace.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.spans) < maxTracedWrites {
		w.spans = append(w.spans, c)
	}
}

func (w *tracedWrites) take() []trace.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	taken := w.spans
	w.spans = nil
	return taken
}

// noteTraced remembers a write for the next flush, if it is traced and this node is the one that
// flushes the group.
func (g *nodeGroup) noteTraced(ctx context.Context) {
	t := g.node.options.Tracer
	if t == nil || g.remote != nil {
		return
	}
	if s := t.Span(ctx); s != nil && g.engine.Leads() {
		g.traced.add(s.Context())
	}
}

// traceFlush begins the trace of a flush if there were traced writes to the group since the last
// one.
func (n *Node) traceFlush(ctx context.Context, group uint32) (context.Context, func()) {
	var writes []trace.Context
	if g := n.replica(group); g != nil {
		writes = g.traced.take()
	}
	if len(writes) == 0 {
		return ctx, func() {}
	}
	ctx, span := n.options.Tracer.Begin(ctx, "flush", writes)
	span.Note(trace.Attribute{Key: "ursula.group", Number: int64(group)})
	return ctx, func() { span.End(time.Now(), nil) }
}
