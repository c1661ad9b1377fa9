package poll

import (
	"context"
	"errors"

	"ursula/core/store"
	"ursula/core/stream"
)

// mostData is how many bytes an answer brings to the readers. With more than that, each of them reads
// the stream.
const mostData = 256 << 10

// look asks where a stream ends, and learns the rest if it has grown. Most streams have not, and a thousand
// such questions fit into one call.
func (p *Poller) look(ctx context.Context, name stream.Name) {
	newest, heard := p.o.Hub.Newest(name)
	info, err := p.o.Reader.Head(ctx, name)
	if err != nil || !heard || info.Closed || newest != (stream.Offset{Position: info.Tail, Incarnation: info.Present()}) {
		p.learn(ctx, name)
	}
}

// learn asks what follows the newest event of a stream, and publishes the answer as an event.
func (p *Poller) learn(ctx context.Context, name stream.Name) {
	newest, heard := p.o.Hub.Newest(name)
	page, err := p.o.Reader.Read(ctx, name, store.ReadRequest{From: newest, Now: !heard, Max: mostData, Live: true})
	if errors.Is(err, stream.ErrForeignOffset) || errors.Is(err, stream.ErrBeyondTail) || errors.Is(err, stream.ErrTrimmed) {
		page, err = p.o.Reader.Read(ctx, name, store.ReadRequest{Now: true, Max: 1, Live: true})
	}
	switch {
	case err == nil:
		defer page.Release()
		p.o.Hub.Publish([]stream.Event{event(ctx, name, page)})
	case errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone):
		p.o.Hub.WakeStream(name) // each reader learns why
	default:
		p.later.Add(name)
	}
}

// event returns what a page says of a stream: its bytes, if they reach the tail, and otherwise only
// where that is.
func event(ctx context.Context, name stream.Name, page *store.Page) stream.Event {
	tail := page.Info.Tail
	e := stream.Event{Name: name, ID: page.Info.Present(), From: tail, To: tail, Closed: page.Info.Closed}
	if data := content(ctx, page); page.AtTail && uint64(len(data)) == page.Next-page.From {
		e.From, e.Data = page.From, data
	}
	return e
}

// content returns a copy of the page, or its beginning if the rest cannot be read.
func content(ctx context.Context, page *store.Page) []byte {
	if !page.AtTail || page.From == page.Next {
		return nil
	}
	data := make([]byte, 0, page.Next-page.From)
	for page.Advance(ctx) == nil {
		for _, part := range page.Parts {
			data = append(data, part...)
		}
	}
	return data
}
