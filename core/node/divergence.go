package node

import (
	"context"
	"io"

	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// countBefore notes how many records a fork has from its source, if that counts them.
func (n *Node) countBefore(ctx context.Context, c *stream.Command, source *stream.Info) error {
	if c.Before = nil; !source.Counted {
		return nil
	}
	before, err := n.Seek(ctx, source, stream.Seek{Number: c.Fork.At, ByPosition: true})
	c.Before = &before
	return err
}

// divergence is the byte position at which a fork begins: the requested offset,
// or the source's tail, moved on by the sub-offset. A sub-offset counts messages
// of a JSON source, and bytes within the next append of any other (PROTOCOL.md
// 4.2). Bytes below the tail never change, so looking first is safe.
func (n *Node) divergence(ctx context.Context, f *stream.Fork, source stream.Info) (uint64, error) {
	at := source.Resolve(f.Requested).Position
	if at == stream.CurrentTail {
		at = source.Tail
	} else if err := source.Check(f.Requested); err != nil {
		return 0, err
	}
	switch {
	case at > source.Tail:
		return 0, stream.ErrBeyondTail
	case f.Sub == 0 && (!source.JSON || at == source.Tail):
		return at, nil
	case source.JSON:
		return n.skipMessages(ctx, source, at, f.Sub)
	}
	pages := n.pages(planner{node: n})
	end, err := pages.RecordEnd(ctx, page.Range{Name: source.Name, ID: source.ID, From: at, To: source.Tail})
	switch {
	case err != nil:
		return 0, unavailable(err)
	case f.Sub > end-at:
		return 0, stream.ErrBeyondTail
	}
	return at + f.Sub, nil
}

// skipMessages returns the position after count messages from at on. It refuses a
// position inside a message, also if count is 0.
func (n *Node) skipMessages(ctx context.Context, source stream.Info, at, count uint64) (uint64, error) {
	page, err := n.Read(ctx, source.Name, store.ReadRequest{From: source.At(at), Max: stream.MaxOffset})
	if err != nil {
		return 0, err
	}
	defer page.Release()
	for err = page.Advance(ctx); err == nil; err = page.Advance(ctx) {
		length, found := skipIn(page.Parts, count)
		if at, count = at+length, count-found; count == 0 {
			return at, nil
		}
	}
	if err == io.EOF {
		err = stream.ErrBeyondTail
	}
	return 0, err
}

func skipIn(parts [][]byte, count uint64) (length, found uint64) {
	for _, part := range parts {
		n, f := stream.SkipJSON(part, count-found)
		found += f
		if found == count {
			return length + uint64(n), found
		}
		length += uint64(len(part))
	}
	return length, found
}
