package httpapi

import (
	"context"

	"ursula/core/store"
	"ursula/core/stream"
	"ursula/core/stream/message"
)

// TokenOffsets is a value of the Stream-Extensions header. It tells a client that the server has set headers.offset.
const TokenOffsets = "message-offsets-v1"

// withOffsets is the memory that a response needs for each stored byte if it adds offsets: the byte, and its converted form.
const withOffsets = 1 + message.MaxGrowth

// offsetAdder adds headers.offset to the State messages of a page, piece by piece. The offset is the end of the message's
// append, so it holds messages back until it has seen that end.
type offsetAdder struct {
	page *store.Page
	at   uint64 // position of held
	held []byte
	out  []byte
}

// newOffsetAdder returns nil for a page that gets no offsets.
func newOffsetAdder(page *store.Page) *offsetAdder {
	if !page.Offsets {
		return nil
	}
	return &offsetAdder{page: page, at: page.From}
}

// reserve grows a reservation to what the next call of add needs, beside the given number of bytes. The receiver may be nil.
func (a *offsetAdder) reserve(ctx context.Context, mem *reservation, beside int64) error {
	if a == nil {
		return nil
	}
	return mem.growTo(ctx, beside+withOffsets*(int64(len(a.held))+int64(a.page.Size())))
}

// add takes the page's current piece, and returns the messages whose appends are now complete, in stored form. The result
// is valid until the next call.
func (a *offsetAdder) add() [][]byte {
	seen := len(a.held)
	for _, part := range a.page.Parts {
		a.held = append(a.held, part...)
	}
	if a.page.Last() {
		return [][]byte{a.page.WithOffsets(a.out[:0], a.held, a.at)}
	}
	complete := 0
	for n := stream.FirstAppend(a.held, seen); n > 0; n = stream.FirstAppend(a.held, n) {
		complete = n
	}
	a.out = a.page.Info.AppendWithOffsets(a.out[:0], a.held[:complete], a.at, 0)
	if complete > 0 {
		a.held, a.at = append(a.held[:0], a.held[complete:]...), a.at+uint64(complete)
	}
	return [][]byte{a.out}
}

// served returns all stored bytes of a page as readers get them.
func served(page *store.Page, stored []byte) []byte {
	if !page.Offsets {
		return stored
	}
	return page.WithOffsets(make([]byte, 0, len(stored)+len(stored)/2), stored, page.From)
}

// growth returns the most bytes that a reader gets for one stored byte.
func growth(offsets bool) uint64 {
	if offsets {
		return message.MaxGrowth
	}
	return 1
}
