package httpapi

import (
	"context"

	"ursula/core/stream"
)

// isLate reports whether an append was a duplicate, and later appends of its producer followed the
// original. The result then has the offset of the producer's newest append, because a stream stores no other.
func isLate(c *stream.Command, result *stream.Result) bool {
	return result.Duplicate && c.Producer.Seq < result.Producer.Seq
}

// alignDuplicate makes the offset of a late duplicate agree with its record numbers, by looking up where
// its last record ends. If that fails or takes too long, it removes the numbers.
func (h *Handler) alignDuplicate(ctx context.Context, c *stream.Command, result *stream.Result) {
	if !isLate(c, result) || !result.Records.Known() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, h.opts.BodyWait)
	defer cancel()
	if end, ok := h.endOfRecords(ctx, c.Name, result); ok {
		result.Next = end
	} else {
		result.Records = stream.UnknownRecords()
	}
}

// endOfRecords returns the offset after the records of a result, unless the stream no longer has them.
func (h *Handler) endOfRecords(ctx context.Context, name stream.Name, result *stream.Result) (end stream.Offset, ok bool) {
	if h.opts.Records == nil || ctx.Err() != nil {
		return end, false
	}
	info, err := h.opts.Present.Head(ctx, name)
	if err != nil || info.Check(result.Next) != nil || result.Records.To < info.FirstRecord || result.Records.To > info.Records {
		return end, false
	}
	position, err := h.opts.Records.Seek(ctx, &info, stream.Seek{Number: result.Records.To})
	return info.At(position), err == nil
}
