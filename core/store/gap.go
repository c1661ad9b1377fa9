package store

import (
	"bytes"
	"context"
	"errors"

	"ursula/core/stream"
)

// fetchNext returns the next piece. If the byte before the page is lost, the page's first message
// may itself prove that it begins there, so that a gap does not take the message after it along.
func (p *Page) fetchNext(ctx context.Context) (Piece, error) {
	piece, err := p.fetchRest(ctx, p.at-p.lookback, p.Next)
	if err == nil || p.lookback == 0 || errors.Is(err, ErrUnavailable) || !p.beginsWithMessage(ctx) {
		return piece, err
	}
	p.lookback = 0
	return p.fetchRest(ctx, p.at, p.Next)
}

func (p *Page) beginsWithMessage(ctx context.Context) bool {
	var first []byte
	err := p.scan(ctx, p.From, min(p.Next, p.From+stream.MaxProvenMessage), func(_ uint64, part []byte) bool {
		first = append(first, part...)
		return bytes.IndexByte(part, '\n') < 0
	})
	return err == nil && stream.BeginsWithMessage(first)
}
