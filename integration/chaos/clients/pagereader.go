package clients

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// pageReader reads a few pages from the middle of a stream, each from a random node by catch-up
// read, long-poll or SSE. It exercises reads of evicted bytes during faults.
type pageReader struct{ baseClient }

func (b *pageReader) step(ctx context.Context) {
	defer b.pause(ctx, 5*think)
	from, ok := b.world.marks.draw(b.random)
	if !ok {
		return
	}
	notes, offset := b.world.notes, from.offset
	o := linear.Op{Client: b.id, Stream: from.stream, Kind: linear.Read, Outcome: linear.Part, Invoked: notes.now()}
	var part []byte
	for range 1 + b.random.IntN(3) {
		node := b.anyNode()
		page, err := b.call(ctx, node, "read "+o.Stream, b.page(o.Stream, offset))
		if err != nil || !page.OK() && (!definite(page, err) || page.Status == http.StatusTooManyRequests) {
			break
		}
		end, _ := wire.Position(page.Next())
		if !page.OK() || end != from.position+int64(len(part)+len(page.Body)) {
			notes.violation("a read of %s from %s at node %d gets %d bytes and the offset %q: %v", o.Stream, offset, node, len(page.Body), page.Next(), page)
			break
		}
		part, offset, o.Node = append(part, page.Body...), page.Next(), node
		o.Note += fmt.Sprintf("node %d up to %d; ", node, end)
	}
	if len(part) == 0 {
		return
	}
	var err error
	o.Excerpt, err = linear.Excerpt(from.position, part)
	if err != nil {
		o.Torn = err.Error()
	}
	o.Returned = notes.now()
	notes.add(o)
	notes.count(kindExcerpt)
}

// page returns a request for the bytes at an offset, which does not wait for more.
func (b *pageReader) page(stream, offset string) request {
	way, size := b.random.IntN(6), 100<<b.random.IntN(9)
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		switch way {
		case 0:
			return firstEvent(ctx, node, stream, offset)
		case 1:
			return node.Poll(ctx, stream, offset+"&timeout_ms=1")
		}
		return node.Read(ctx, stream, fmt.Sprint(offset, "&max_bytes=", size))
	}
}

// firstEvent returns the first batch of an SSE response as a reply.
func firstEvent(ctx context.Context, node *wire.Client, stream, offset string) (wire.Reply, error) {
	live, err := node.Follow(ctx, stream, offset)
	if refused, ok := errors.AsType[*wire.StatusError](err); ok {
		return wire.Reply{Status: refused.Status, Header: refused.Header}, nil
	} else if err != nil {
		return wire.Reply{}, err
	}
	defer live.Close()
	batch, err := live.Next()
	return wire.Reply{Status: http.StatusOK, Header: http.Header{"Stream-Next-Offset": {batch.Next}}, Body: batch.Data}, err
}
