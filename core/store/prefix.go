package store

import (
	"context"
	"io"
	"slices"
)

// prefix is content that a page has before the stream's bytes.
type prefix struct {
	header  []byte // kept until it is read
	content *Page
	size    uint64 // total size of header and content
}

// Prepend makes the page begin with a header and the content of another page, which it releases
// with itself. These bytes have no positions. Call it before the first Advance of either page.
func (p *Page) Prepend(header []byte, content *Page) {
	p.prefix = prefix{header, content, uint64(len(header)) + content.Len()}
}

// Prepended reports whether Prepend was called.
func (p *Page) Prepended() bool { return p.prefix.content != nil }

// Len returns the number of bytes in all pieces of the page.
func (p *Page) Len() uint64 { return p.prefix.size + p.Next - p.From }

func (l *prefix) pending() bool { return l.content != nil && (l.header != nil || !l.content.Last()) }

// next returns the next piece, which is valid until the following call.
func (l *prefix) next(ctx context.Context) (Piece, error) {
	if err := l.content.Advance(ctx); err != nil && err != io.EOF {
		return Piece{}, err
	}
	parts := l.content.Parts
	if l.header != nil {
		parts, l.header = slices.Concat([][]byte{l.header}, parts), nil
	}
	return Piece{Parts: parts, Free: l.content.Piece.Release}, nil
}
