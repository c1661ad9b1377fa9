package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
)

// cutError is the failure of a response whose body has broken off.
type cutError struct {
	error
	header   http.Header
	received int64 // bytes of the body
}

func (c *cutError) Unwrap() error { return c.error }

// link finds a size of responses that get through a link whose connections break. The server has no
// range requests, so a cut response is lost, and only a smaller one can make progress.
type link struct {
	limit   int64 // 0: none
	cuts    int   // consecutive ones
	carried int   // responses since the last cut or change of limit
}

const (
	// earlyCut is the size below which a single cut shows nothing about the link, because the
	// connection may have carried other responses before.
	earlyCut = 128 << 10
	// smallestPiece is the lowest limit.
	smallestPiece = 1 << 10
	// growAfter is the number of complete responses after which the limit doubles.
	growAfter = 4
)

// failed notes a failed attempt.
func (l *link) failed(err error) {
	cut, ok := errors.AsType[*cutError](err)
	if !ok || cut.received < 2*smallestPiece {
		return
	}
	l.cuts, l.carried = l.cuts+1, 0
	if l.cuts > 1 || l.limit == 0 && cut.received >= earlyCut {
		l.limit = max(l.atMost(cut.received)/2, smallestPiece)
	}
}

// worked notes a complete response.
func (l *link) worked() {
	l.cuts, l.carried = 0, l.carried+1
	if l.carried == growAfter {
		l.limit, l.carried = min(2*l.limit, DefaultMaxBatch), 0
	}
}

// atMost returns the max_bytes to ask for in place of maxBytes. 0 is no limit.
func (l *link) atMost(maxBytes int64) int64 {
	if l.limit == 0 || maxBytes <= 0 {
		return cmp.Or(l.limit, maxBytes)
	}
	return min(l.limit, maxBytes)
}

// maxRestarts limits how often a read in pieces begins again, because the stream was trimmed or
// folded between two pieces.
const maxRestarts = 3

// retryPage reads the page at from, whose first attempt has failed with err. If responses break
// off, it reads the page in pieces and joins them, so that the caller gets what a good link gives.
func (s *Stream) retryPage(ctx context.Context, attempts *retries, from Offset, maxBytes int64, err error) (Batch, error) {
	var (
		link     link
		page     Batch  // the pieces so far
		end      Offset // where the whole page would have ended
		restarts int
	)
	for {
		if err != nil {
			if cut, ok := errors.AsType[*cutError](err); ok && link.limit == 0 {
				end = nextOffset(cut.header)
			}
			link.failed(err)
			if errors.Is(err, ErrGone) && page.Next != "" && restarts < maxRestarts {
				page, restarts = Batch{}, restarts+1
			} else if err := attempts.failed(ctx, err); err != nil {
				return Batch{}, err
			}
		}
		room := maxBytes
		if maxBytes > 0 {
			room -= int64(len(page.Data))
		}
		var piece Batch
		var isJSON bool // not that of the cut response: the stream may have been replaced since
		if piece, isJSON, err = s.typedPage(ctx, cmp.Or(page.Next, from), link.atMost(room)); err != nil {
			continue
		}
		attempts.worked()
		link.worked()
		switch size := int64(len(page.Data) + len(piece.Data)); {
		case page.Next == "":
			page = piece
		case piece.Snapshot != "" || piece.Offsets != page.Offsets || maxBytes > 0 && size > maxBytes+1:
			// The piece begins the next page. Two JSON arrays are one byte longer than their join.
			return page, nil
		case size > s.maxBatch+1:
			return Batch{}, fmt.Errorf("%w: a page holds more than %d bytes", ErrTooLarge, s.maxBatch)
		default:
			page.Data = join(page.Data, piece.Data, isJSON)
			page.Next, page.UpToDate, page.Closed = piece.Next, piece.UpToDate, piece.Closed
		}
		if link.limit == 0 || page.UpToDate || page.Closed || page.Next >= end || maxBytes > 0 && int64(len(page.Data)) >= maxBytes {
			return page, nil
		}
	}
}

// join appends the data of a page to that of the page before it.
func join(data, more []byte, isJSON bool) []byte {
	first, closed := bytes.CutSuffix(bytes.TrimSpace(data), []byte("]"))
	second, opened := bytes.CutPrefix(bytes.TrimSpace(more), []byte("["))
	switch {
	case !isJSON || !closed || !opened:
		return append(data, more...)
	case string(bytes.TrimSpace(second)) == "]":
		return data
	case string(bytes.TrimSpace(first)) == "[":
		return more
	}
	return append(append(first, ','), second...)
}
