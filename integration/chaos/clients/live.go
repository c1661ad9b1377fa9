package clients

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// tailer follows one stream live, and reconnects to a random node at its last offset. Its tail
// field may be read only after it stops.
type tailer struct {
	baseClient
	sse    bool
	offset string
	tail   linear.Tail

	position atomic.Int64 // byte position of offset
}

// maxConnectionTime limits a tailer's time on one connection during faults, because a partitioned
// node leaves it silent.
const maxConnectionTime = 3 * time.Second

func newTailer(p baseClient, sse bool) *tailer {
	stream := p.world.lasting[p.id%len(p.world.lasting)]
	return &tailer{baseClient: p, sse: sse, offset: wire.Start, tail: linear.Tail{Reader: p.id, Stream: stream}}
}

func (t *tailer) step(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(t.random.Int64N(int64(maxConnectionTime+8*t.world.pace.quiet))))
	defer cancel()
	t.connect(ctx, func() bool { return false })
	t.pause(ctx, think)
}

// until follows the stream up to position end, and reports whether it got there before ctx was
// done.
func (t *tailer) until(ctx context.Context, end func() int64) bool {
	reached := func() bool { return t.tail.From+int64(len(t.tail.Content)) >= end() }
	for !reached() && ctx.Err() == nil {
		t.connect(ctx, reached)
		t.pause(ctx, think)
	}
	return reached()
}

// connect reads from one node until that fails, ctx is done or enough returns true.
func (t *tailer) connect(ctx context.Context, enough func() bool) {
	node := t.world.nodes[t.random.IntN(len(t.world.nodes))]
	if !t.sse {
		for !enough() && t.poll(ctx, node) {
		}
		return
	}
	waits := t.world.notes.now()
	live, err := node.Follow(ctx, t.tail.Stream, t.offset)
	if err != nil {
		t.classify(err)
		return
	}
	defer live.Close()
	for !enough() {
		batch, err := live.Next()
		if time.Since(live.Heard()) < heartbeatGap {
			t.checkWait(waits)
		}
		if err != nil || !t.take(batch.Data, batch.Next) {
			return
		}
		if len(batch.Data) > 0 {
			waits = t.world.notes.now()
		}
	}
}

const (
	// heartbeatGap is longer than the time between two heartbeats on a working SSE connection.
	heartbeatGap = 20 * time.Second
	// delivery is longer than a healthy cluster takes to notify a live reader of an append.
	delivery = 10 * time.Second
)

// checkWait is called after a wait on a working connection. It reports a violation if an
// acknowledged append was undelivered for too long, even if a later append or a timeout has now
// delivered it.
func (t *tailer) checkWait(began time.Duration) {
	notes := t.world.notes
	next, lacks := t.world.marks.after(t.tail.Stream, t.position.Load())
	if late := notes.now() - max(began, next.at); lacks && late > max(delivery, t.world.slowest) && notes.settled() {
		notes.violation("stalled: reader %d of %s (SSE: %v) has waited at %s for %v, although there is more", t.id, t.tail.Stream, t.sse, t.offset, late)
	}
}

// classify reports a violation if a live read was rejected with an unexpected status.
func (t *tailer) classify(err error) {
	var refusal *wire.StatusError
	if errors.As(err, &refusal) && refusal.Status < 500 && refusal.Status != 429 {
		t.world.notes.violation("reader %d of %s at %s: %v", t.id, t.tail.Stream, t.offset, err)
	}
}

// poll sends a long-poll, or sometimes a small catch-up read, which an edge can serve from the
// object store.
func (t *tailer) poll(ctx context.Context, node *wire.Client) bool {
	ask, offset, waits, began := node.Poll, t.offset, !t.chance(3), t.world.notes.now()
	if !waits {
		ask, offset = node.Read, t.offset+"&max_bytes=500"
	}
	reply, err := ask(ctx, t.tail.Stream, offset)
	if err != nil {
		return false
	}
	if !reply.OK() {
		t.classify(&wire.StatusError{Status: reply.Status})
		return false
	}
	if waits {
		t.checkWait(began)
	}
	return t.take(reply.Body, reply.Next())
}

// take records received data and the offset after it. Callers discard data that arrived without an
// offset, and read it again.
func (t *tailer) take(data []byte, next string) bool {
	at, err := wire.Position(next)
	t.tail.Content += string(data)
	if end := t.tail.From + int64(len(t.tail.Content)); err != nil || at != end {
		t.world.notes.violation("reader %d of %s was given %d bytes up to %d and the offset %q",
			t.id, t.tail.Stream, len(data), end, next)
		return false
	}
	t.offset = next
	t.position.Store(at)
	if len(data) > 0 {
		t.tail.Sights = append(t.tail.Sights, linear.Sight{At: t.world.notes.now(), Tail: at})
		if t.sse {
			t.world.notes.count(kindSSE)
		} else {
			t.world.notes.count(kindLongPoll)
		}
	}
	return true
}

// watcher follows its own stream on one node and appends through another. Nothing else happens on
// the stream, so the append must reach the reader even if a fault loses its event.
type watcher struct {
	baseClient
	reader  *tailer
	created bool
}

func newWatcher(p baseClient) *watcher {
	return &watcher{baseClient: p, reader: &tailer{baseClient: *p.clone(), offset: wire.Start, tail: linear.Tail{Reader: p.id}}}
}

func (w *watcher) step(ctx context.Context) {
	defer w.pause(ctx, 5*think)
	t := w.reader
	if t.tail.Stream == "" {
		t.tail.Stream = w.world.name("watched")
	}
	if !w.created {
		o := &linear.Op{Stream: t.tail.Stream, Kind: linear.Create}
		w.create(ctx, o)
		w.created = present(o)
		return
	}
	// The server ends a live read after a minute.
	live, hangUp := context.WithTimeout(ctx, recovery+10*time.Second)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer hangUp()
	t.sse = w.chance(2)
	reading.Go(func() {
		defer hangUp()
		t.connect(live, func() bool { return false })
	})
	w.pause(ctx, 10*think) // the reader mostly waits at the tail by then
	o := &linear.Op{Stream: t.tail.Stream, Kind: linear.Append, Token: w.token(), Size: w.size()}
	w.ask(ctx, o, write(o))
	for wait := think; o.Outcome == linear.OK && t.position.Load() < o.Tail && live.Err() == nil; wait = min(2*wait, time.Second) {
		w.pause(live, wait)
	}
}
