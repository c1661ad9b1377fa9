package clients

import (
	"context"
	"fmt"
	"net/http"

	"ursula/integration/wire"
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
	c := &pipeliner{script: script{baseClient: p}, stream: "pipelined/plain", kind: kindPipeline, producer: producer}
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
	replies, err := node.Pipeline(ctx, c.stream, posts)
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
