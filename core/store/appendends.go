package store

import (
	"context"

	"ursula/core/stream"
	"ursula/core/stream/message"
)

// The methods in this file move the end of a page. Call them before its first Advance, with the
// request that it answers.

// AppendEnds is a Source that knows where the appends to a stream end, unless the stream is JSON.
type AppendEnds interface {
	// AppendEnd returns the first end of an append in (from, to], or to if there is none.
	AppendEnd(ctx context.Context, from, to uint64) (uint64, error)
}

// UseOffsets prepares a page of a JSON stream for stream.Info.AppendWithOffsets. The page then ends
// between two appends, because a client that resumed at the offset of a message would skip the rest
// of its append. Only a client's own limit can end the page earlier. That limit, and the server's
// for a catch-up read, are lowered so that they also hold with the offsets.
func (p *Page) UseOffsets(ctx context.Context, r ReadRequest) (err error) {
	p.Offsets = true
	next := p.Next
	if limit := max(r.Max/message.MaxGrowth, 1); (r.Limited || !r.Live) && next-p.From > limit {
		if next, err = p.messageEnd(ctx, p.From+limit); err != nil {
			return err
		}
	}
	p.appendEnd, err = p.markedEnd(ctx, next)
	if err != nil {
		return err
	}
	if !r.Limited {
		next = p.appendEnd
	}
	p.endAt(next)
	return nil
}

// markedEnd returns the end of the JSON append that has the message before a position.
func (p *Page) markedEnd(ctx context.Context, at uint64) (uint64, error) {
	if at == p.From {
		return at, nil
	}
	end := min(p.Info.NextDivergence(at-1), p.Info.Tail)
	if end == at {
		return at, nil
	}
	var window []byte // the current part, after the bytes before it that may be in a separator
	err := p.scan(ctx, at-uint64(stream.SeparatorBytes), end, func(from uint64, part []byte) bool {
		kept := min(len(window), stream.SeparatorBytes-1)
		window = append(append(window[:0], window[len(window)-kept:]...), part...)
		n := stream.FirstAppend(window, kept)
		if n > 0 {
			end = from + uint64(n-kept)
		}
		return n == 0
	})
	return end, err
}

// WithOffsets is stream.Info.AppendWithOffsets for the messages from a position to the end of the
// page.
func (p *Page) WithOffsets(dst, stored []byte, at uint64) []byte {
	return p.Info.AppendWithOffsets(dst, stored, at, p.appendEnd)
}

// EndBetweenAppends makes a page of a stream that is not JSON end where an append does. With a
// client's own limit that is the last such end within the limit, if there is one. Otherwise it is
// the next.
func (p *Page) EndBetweenAppends(ctx context.Context, r ReadRequest) error {
	ends, ok := p.rest.(AppendEnds)
	if !ok || p.Next == p.Info.Tail {
		return nil
	}
	next, err := p.appendEndAfter(ctx, ends, p.Next-1)
	for low, high := p.From, p.Next; r.Limited && next != p.Next && low < high && err == nil; {
		middle := low + (high-low)/2
		var end uint64
		if end, err = ends.AppendEnd(ctx, middle, high+1); end <= high {
			next, low = end, end
		} else {
			high = middle
		}
	}
	if err == nil {
		p.endAt(next)
	}
	return p.mapError(err)
}

// appendEndAfter returns the first end of an append after a position. It searches growing ranges,
// because the cost of a search grows with its range.
func (p *Page) appendEndAfter(ctx context.Context, ends AppendEnds, from uint64) (uint64, error) {
	for size := uint64(searchBytes); ; size *= 2 {
		to := min(from+size, p.Info.Tail)
		end, err := ends.AppendEnd(ctx, from, to)
		if err != nil || end < to || to == p.Info.Tail {
			return end, err
		}
		from = to - 1
	}
}

// endAt moves the end of the page. Extending the page to an unconfirmed tail does not set AtTail,
// because that tail may be stale.
func (p *Page) endAt(next uint64) {
	p.first.Clip(next - p.From)
	p.Next, p.AtTail = next, next == p.Info.Tail && (p.AtTail || !p.Info.Unconfirmed)
}
