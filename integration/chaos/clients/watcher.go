package clients

import (
	"context"
	"time"

	"ursula/integration/linear"
	"ursula/integration/wire"
)

// watcher follows its own stream on one node and appends through another. Nothing else happens on
// the stream, so the append must reach the reader even if a fault loses its event.
type watcher struct {
	person
	created bool
}

const (
	watchedStream = "watched"
	// heartbeatGap is longer than the time between two heartbeats on a working SSE connection.
	heartbeatGap = 20 * time.Second
)

func (w *watcher) step(ctx context.Context) {
	defer w.pause(ctx, 5*think)
	if !w.created {
		o := &linear.Op{Stream: watchedStream, Kind: linear.Create}
		w.create(ctx, o)
		w.created = present(o)
		return
	}
	waiting, cancel := context.WithTimeout(ctx, recovery+10*time.Second) // the server ends a live read after a minute
	defer cancel()
	node := w.anyNode()
	live, err := w.world.nodes[node-1].Follow(waiting, watchedStream, "now")
	if err != nil {
		return
	}
	defer live.Close()
	batch, err := live.Next()
	o := &linear.Op{Stream: watchedStream, Kind: linear.Append, Token: w.token(), Size: w.size()}
	if w.ask(ctx, o, write(o)); o.Outcome != linear.OK {
		return
	}
	for err == nil {
		if at, _ := wire.Position(batch.Next); at >= o.Tail {
			return
		}
		batch, err = live.Next()
	}
	notes := w.world.notes
	if waiting.Err() != nil && ctx.Err() == nil && notes.settled() && notes.now()-o.Returned > recovery && time.Since(live.Heard()) < heartbeatGap {
		notes.surprise("stalled: a live reader at node %d gets heartbeats, but not %v", node, o)
	}
}
