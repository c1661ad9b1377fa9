package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ursula/integration/linear"
	"ursula/integration/wire"
)

// reader asks for the tail: by HEAD, by a read of nothing at the tail, by a read of
// everything, or by a listing.
type reader struct{ person }

func (r *reader) step(ctx context.Context) {
	stream := r.world.pick(r.random)
	all := paths(stream)
	path := all[r.random.IntN(len(all))]
	switch choice := r.random.IntN(5); {
	case choice == 4 && !strings.HasPrefix(stream, "mayfly/"): // a listing omits a stream before its expiry is committed
		r.list(ctx, stream, path)
	case choice == 0:
		r.ask(ctx, &linear.Op{Stream: stream, Kind: linear.Read}, fromStart(path))
	case choice == 1:
		r.ask(ctx, &linear.Op{Stream: stream, Kind: linear.Head}, atTail(path))
	default:
		r.ask(ctx, &linear.Op{Stream: stream, Kind: linear.Head}, head(path))
	}
	r.pause(ctx, think)
}

func head(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Head(ctx, stream) }
}

func atTail(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Read(ctx, stream, "now") }
}

func fromStart(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Read(ctx, stream, "-1") }
}

// listing is one page of a list of streams or buckets.
type listing struct {
	Streams, Buckets []struct {
		Stream string `json:"stream_id"`
		Bucket string `json:"bucket_id"`
		Next   string `json:"next_offset"`
		Status string
	}
	Cursor string `json:"next_cursor"`
	More   bool   `json:"has_more"`
}

// list looks for a stream or bucket in a listing, which the history treats as a HEAD.
func (p *person) list(ctx context.Context, stream, path string) {
	list, id := "__ds/streams", path
	o := &linear.Op{Stream: stream, Kind: linear.Head}
	if bucket, rest, _ := strings.Cut(path[1:], "/"); o.OnBucket() {
		list, id = "/v1/buckets", bucket
	} else if path[0] == '/' {
		list, id = "/"+bucket+"/streams", rest
	}
	query := "?limit=5&prefix=" + url.QueryEscape(id[:len(id)-1])
	p.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		found, last := wire.Reply{Status: http.StatusNotFound, Header: http.Header{}}, ""
		for page, after := (listing{More: true}), ""; page.More; after = "&after=" + url.QueryEscape(page.Cursor) {
			reply, err := node.Do(ctx, http.MethodGet, list+query+after, nil)
			if page = (listing{}); err != nil || !reply.OK() || json.Unmarshal(reply.Body, &page) != nil {
				return reply, err
			}
			for _, entry := range append(page.Streams, page.Buckets...) {
				name := entry.Stream + entry.Bucket
				if name <= last {
					p.world.notes.surprise("%s%s lists %q after %q", list, query, name, last)
				}
				if last = name; name == id {
					found.Status = http.StatusOK
					found.Header.Set("Stream-Next-Offset", entry.Next)
					found.Header.Set("Stream-Closed", fmt.Sprint(entry.Status == "Closed"))
				}
			}
		}
		return found, nil
	})
	if o.Outcome == linear.OK {
		p.world.notes.count(kindListing)
	}
}

// tailer follows one lasting stream live and reconnects, to whatever node, at the
// offset after what it was given. Its notes are its own until it has ended.
type tailer struct {
	person
	sse    bool
	offset string
	tail   linear.Tail
}

// steady is the longest that a tailer stays with one node while faults happen: a
// connection to a node that is cut off says nothing.
const steady = 3 * time.Second

func newTailer(p person, sse bool) *tailer {
	stream := p.world.lasting[p.id%len(p.world.lasting)]
	return &tailer{person: p, sse: sse, offset: wire.Start, tail: linear.Tail{Reader: p.id, Stream: stream}}
}

func (t *tailer) step(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(t.random.Int64N(int64(steady+8*t.world.pace.quiet))))
	defer cancel()
	t.connect(ctx, func() bool { return false })
	t.pause(ctx, think)
}

// until follows until everything up to end was given, or ctx is done.
func (t *tailer) until(ctx context.Context, end func() int64) bool {
	reached := func() bool { return t.tail.From+int64(len(t.tail.Content)) >= end() }
	for !reached() && ctx.Err() == nil {
		t.connect(ctx, reached)
		t.pause(ctx, think)
	}
	return reached()
}

// connect reads from one node until it fails, ctx ends or enough is reached.
func (t *tailer) connect(ctx context.Context, enough func() bool) {
	node := t.world.nodes[t.random.IntN(len(t.world.nodes))]
	if !t.sse {
		for !enough() && t.poll(ctx, node) {
		}
		return
	}
	live, err := node.Follow(ctx, t.tail.Stream, t.offset)
	if err != nil {
		t.judge(err)
		return
	}
	defer live.Close()
	for !enough() {
		batch, err := live.Next()
		if err != nil || !t.take(batch.Data, batch.Next) {
			return
		}
	}
}

// judge knows which refusals of a live read are none of its business.
func (t *tailer) judge(err error) {
	var refusal *wire.StatusError
	if errors.As(err, &refusal) && refusal.Status < 500 && refusal.Status != 429 {
		t.world.notes.surprise("reader %d of %s at %s: %v", t.id, t.tail.Stream, t.offset, err)
	}
}

// poll waits for more, or now and then asks for little, which edges have from the store by themselves.
func (t *tailer) poll(ctx context.Context, node *wire.Client) bool {
	ask, offset := node.Poll, t.offset
	if t.chance(3) {
		ask, offset = node.Read, t.offset+"&max_bytes=500"
	}
	reply, err := ask(ctx, t.tail.Stream, offset)
	if err != nil {
		return false
	}
	if !reply.OK() {
		t.judge(&wire.StatusError{Status: reply.Status})
		return false
	}
	return t.take(reply.Body, reply.Next())
}

// take notes what was given together with the offset after it. What came without an
// offset is asked for again.
func (t *tailer) take(data []byte, next string) bool {
	at, err := wire.Position(next)
	t.tail.Content += string(data)
	if end := t.tail.From + int64(len(t.tail.Content)); err != nil || at != end {
		t.world.notes.surprise("reader %d of %s was given %d bytes up to %d and the offset %q",
			t.id, t.tail.Stream, len(data), end, next)
		return false
	}
	t.offset = next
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
	person
	stream  string
	created bool
}

// heartbeatGap is longer than the time between two heartbeats on a working SSE connection.
const heartbeatGap = 20 * time.Second

func (w *watcher) step(ctx context.Context) {
	defer w.pause(ctx, 5*think)
	if w.stream == "" {
		w.stream = w.world.name("watched")
	}
	if !w.created {
		o := &linear.Op{Stream: w.stream, Kind: linear.Create}
		w.create(ctx, o)
		w.created = present(o)
		return
	}
	waiting, cancel := context.WithTimeout(ctx, recovery+10*time.Second) // the server ends a live read after a minute
	defer cancel()
	node := w.anyNode()
	live, err := w.world.nodes[node-1].Follow(waiting, w.stream, "now")
	if err != nil {
		return
	}
	defer live.Close()
	batch, err := live.Next()
	o := &linear.Op{Stream: w.stream, Kind: linear.Append, Token: w.token(), Size: w.size()}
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
