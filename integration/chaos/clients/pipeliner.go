package clients

import (
	"context"
	"fmt"
	"net/http"
	"sync"

	"ursula/integration/lib/wire"
)

// pipeliner sends several appends on a connection without waiting for their responses. Append n is
// a line with label n. A producer resends all appends from the first unacknowledged one. Without
// producer headers, no append is sent twice.
type pipeliner struct {
	script
	stream   string
	kind     string
	producer bool
	next     int // the first append of the next pipeline
	sent     ledger
}

// maxPipeline is small enough for a server that commits the appends one by one to answer within the
// timeout.
const maxPipeline = 6

func newPipeliner(p baseClient, producer bool) *pipeliner {
	c := &pipeliner{baseClient: p, stream: "pipelined/plain", kind: kindPipeline, producer: producer}
	if producer {
		c.stream, c.kind = "pipelined/producer", kindSeqPipeline
	}
	c.plan, c.finish = c.choose, func() { c.verify(c.stream, &c.sent) }
	c.then(http.MethodPut, c.stream, nil, c.expect("", http.StatusCreated, http.StatusOK))
	return c
}

func (c *pipeliner) choose(context.Context) {
	// The first pipeline may find the stream evicted from the cache, and then its appends are
	// committed one by one.
	for range 2 {
		c.queue = append(c.queue, task{"pipeline to " + c.stream, c.send, c.accept})
	}
	if c.chance(8) {
		c.finish()
	}
}

// accept allows a duplicate at any time, because the server also resends a producer's appends.
func (c *pipeliner) accept(reply wire.Reply) error {
	if !reply.OK() {
		return fmt.Errorf("%w: an append was refused, although all earlier ones were acknowledged", errAnswer)
	}
	c.world.notes.count(c.kind)
	return nil
}

// storedStatus returns the status of an append that is not a duplicate.
func (c *pipeliner) storedStatus() int {
	if c.producer {
		return http.StatusOK
	}
	return http.StatusNoContent
}

// send sends a pipeline, and returns its first failure, or else a success.
func (c *pipeliner) send(ctx context.Context, node *wire.Client) (wire.Reply, error) {
	first, posts := c.next, make([]wire.Post, 2+c.random.IntN(maxPipeline-1))
	for i := range posts {
		posts[i].Body = line(c.stream, first+i)
		if c.producer {
			posts[i].Fields = wire.Producer("pipeliner", 0, first+i)
		}
		if first+i == len(c.sent) {
			c.sent = append(c.sent, acknowledgement{})
		}
	}
	pipeline := node.Pipeline
	if c.producer && c.chance(4) {
		pipeline = c.overtaking(node)
	}
	replies, err := pipeline(ctx, c.stream, posts)
	c.record(first, replies)
	for _, reply := range replies {
		if !reply.OK() {
			return reply, nil
		}
	}
	if err != nil {
		return wire.Reply{}, err
	}
	return replies[0], nil
}

// overtaking returns a Pipeline that sends the first append last, on a connection of its own, so
// that the server holds the others. It may refuse them instead, so their replies end before a gap.
func (c *pipeliner) overtaking(node *wire.Client) func(context.Context, string, []wire.Post) ([]wire.Reply, error) {
	return func(ctx context.Context, stream string, posts []wire.Post) ([]wire.Reply, error) {
		var early []wire.Reply
		var sending sync.WaitGroup
		// Appends without a reply are sent again.
		sending.Go(func() { early, _ = node.Pipeline(ctx, stream, posts[1:]) })
		c.pause(ctx, think)
		replies, err := node.Pipeline(ctx, stream, posts[:1])
		sending.Wait()
		if err != nil {
			return nil, err
		}
		for _, reply := range early {
			if reply.Header.Get("Producer-Expected-Seq") != "" {
				break
			}
			replies = append(replies, reply)
		}
		return replies, nil
	}
}

// record notes the acknowledgements of a pipeline, and decides where the next one begins.
func (c *pipeliner) record(first int, replies []wire.Reply) {
	for i, reply := range replies {
		ack := &c.sent[first+i]
		ack.received = ack.received || reply.OK()
		if reply.Status == c.storedStatus() {
			ack.offset = reply.Next()
			c.world.tips.add(c.id, tip{c.stream, ack.offset, wire.ContentType, line(c.stream, first+i)})
		}
	}
	for c.next < len(c.sent) && (!c.producer || c.sent[c.next].received) {
		c.next++
	}
}
