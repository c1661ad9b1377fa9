package search

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Gap is the lost bytes [From, To) of a stream.
type Gap struct {
	From, To uint64
	// Resume is the first position after the gap from which a client can read, or the tail. It is 0
	// if that is unknown.
	Resume uint64
}

// Resume sets Gap.Resume for all gaps of a stream, which must be in order. A JSON stream can be
// read only from the start of a whole message, so Resume reads the bytes after its gaps. If they
// are not found, the position stays unknown.
func (s *Stream) Resume(ctx context.Context, gaps []Gap, read ReadFunc) error {
	next := Gap{From: s.Tail, Resume: s.Tail}
	for i := range slices.Backward(gaps) {
		at, err := gaps[i].To, error(nil)
		if s.JSON {
			at, err = s.firstMessage(ctx, at, next.From, read)
		}
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			at = 0
		case err != nil:
			return err
		case at == next.From:
			at = next.Resume
		}
		gaps[i].Resume = at
		next = gaps[i]
	}
	return nil
}

// firstMessage returns where the first whole message in [from, to) begins, or else to. The byte
// before from is lost.
func (s *Stream) firstMessage(ctx context.Context, from, to uint64, read ReadFunc) (uint64, error) {
	var head []byte // enough for stream.BeginsWithMessage
	var ends []uint64
	for at := from; at < to && len(ends) < 2; at += coldobject.BlockSize {
		data, err := read(ctx, s, at, min(at+coldobject.BlockSize, to))
		if err != nil {
			return 0, err
		}
		if len(ends) == 0 && len(head) < stream.MaxProvenMessage {
			if head = append(head, data...); bytes.IndexByte(data, '\n') >= 0 && stream.BeginsWithMessage(head) {
				return from, nil
			}
		}
		ends = stream.AppendMessageEnds(ends, at, data)
	}
	if len(ends) < 2 {
		return to, nil
	}
	return ends[0], nil
}
