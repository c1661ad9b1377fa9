package httpapi

import (
	"context"

	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// count counts the records in parts that are sent to a client who reads by record.
func (r *liveReader) count(parts ...[]byte) {
	if r.records == nil {
		return
	}
	for _, part := range parts {
		r.records.Next += stream.CountRecords(part)
	}
}

// loadEvents is load for the events of a client. Events with at most so many records are made of a whole page, which takes three
// times its size. Only a single record is larger than a piece.
func (h *Handler) loadEvents(ctx context.Context, page *store.Page, most uint64) (share, error) {
	room, err := h.load(ctx, page)
	if size := page.Next - page.From; err == nil && most > 0 && size > store.PieceBytes {
		if err = room.raise(ctx, 3*int64(size)); err != nil {
			room.release()
		}
	}
	return room, err
}

// appendRecords appends data events with the whole records in stored, which begins at a position. Each has at most
// r.most records.
func (r *liveReader) appendRecords(out, stored []byte, at uint64) []byte {
	for len(stored) > 0 {
		length, count := stream.SkipJSON(stored, r.most)
		at += uint64(length)
		switch {
		case r.envelope:
			out = sse.AppendBegin(out, r.info.At(at))
			out = append(appendEnvelope(out, r.records.Next, stored[:length]), sse.End...)
		case r.lines:
			out = sse.AppendData(out, sse.Text, [][]byte{stream.AppendLines(nil, stored[:length])}, r.info.At(at))
		default:
			out = sse.AppendData(out, sse.JSON, [][]byte{stored[:length]}, r.info.At(at))
		}
		stored = stored[length:]
		if r.records != nil {
			r.records.Next += count
		}
	}
	return out
}
