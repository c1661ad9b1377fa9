package store

import (
	"context"
	"io"

	"ursula/core/stream"
)

// Join concatenates two pages into one that info describes and that ends at next. head is a page of
// another stream, whose positions are increased by shift. rest follows the end of that stream, and
// may be nil if the result ends earlier.
//
// Neither page may have been advanced. Releasing the result releases both.
func Join(info stream.Info, head *Page, shift uint64, rest *Page, next uint64) *Page {
	from := shift + head.From
	return &Page{
		Info: info, From: from, Next: next, AtTail: next == info.Tail,
		rest: joined{head, rest, shift}, at: from, lookback: head.lookback,
	}
}

// joined is the Source of a result of Join.
type joined struct {
	head, rest *Page
	shift      uint64
}

// Fetch implements Source.
func (j joined) Fetch(ctx context.Context, from, to uint64) (Piece, error) {
	if end := j.shift + j.head.Info.Tail; from < end {
		return j.head.fetch(ctx, from-j.shift, min(to, end)-j.shift)
	}
	return j.rest.fetch(ctx, from, to)
}

// Close implements Source.
func (j joined) Close() {
	j.head.Release()
	j.rest.Release()
}

// fetch is Source.Fetch for a page that is never advanced.
func (p *Page) fetch(ctx context.Context, from, to uint64) (piece Piece, err error) {
	switch {
	case p != nil && p.From <= from && from < p.From+p.first.Size():
		partVisitor(func(_ uint64, part []byte) bool {
			piece.Parts = append(piece.Parts, part)
			return true
		}).visitRange(p.first.Parts, p.From, from, to)
		return piece, nil
	case p == nil || p.rest == nil:
		return piece, io.ErrUnexpectedEOF
	}
	return p.fetchRest(ctx, from, to)
}
