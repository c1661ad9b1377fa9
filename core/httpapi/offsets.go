package httpapi

import (
	"context"
	"slices"

	"ursula/core/store"
	"ursula/core/stream"
	"ursula/core/stream/message"
)

// TokenOffsets is a value of the Stream-Extensions header. It tells a client that the server has
// set headers.offset.
const TokenOffsets = "message-offsets-v1"

// offsetsMemoryFactor is the memory per stored byte for a response that adds offsets. It covers
// both the stored and the converted form.
const offsetsMemoryFactor = 1 + message.MaxGrowth

// offsetAdder adds headers.offset to the State messages of a page, piece by piece. The offset is
// the end of the message's append, so it holds messages back until it has seen that end.
type offsetAdder struct {
	page *store.Page
	at   uint64 // stream position of the first byte of held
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

// reserve grows mem for the next call of add: to copies bytes for each stored byte that the call
// may convert, plus extra bytes. The receiver may be nil.
func (a *offsetAdder) reserve(ctx context.Context, mem *reservation, extra, copies int64) error {
	if a == nil {
		return nil
	}
	return mem.growTo(ctx, extra+copies*(int64(len(a.held))+int64(a.page.Size())))
}

// add takes the page's current piece, and returns the messages whose appends are now complete, in
// stored form. The result is valid until the next call.
func (a *offsetAdder) add() [][]byte {
	seen := len(a.held)
	a.held = slices.Grow(a.held, int(a.page.Size()))
	for _, part := range a.page.Parts {
		a.held = append(a.held, part...)
	}
	if a.page.Last() {
		return [][]byte{a.page.WithOffsets(emptied(a.out, stream.SizeWithOffsets(a.held)), a.held, a.at)}
	}
	complete := 0
	for n := stream.FirstAppend(a.held, seen); n > 0; n = stream.FirstAppend(a.held, n) {
		complete = n
	}
	a.out = emptied(a.out, stream.SizeWithOffsets(a.held[:complete]))
	a.out = a.page.Info.AppendWithOffsets(a.out, a.held[:complete], a.at, 0)
	if complete > 0 {
		a.held, a.at = append(a.held[:0], a.held[complete:]...), a.at+uint64(complete)
	}
	return [][]byte{a.out}
}

// emptied returns an empty buffer for size bytes: b if it is large enough, or else one of just that
// size. Growing b by appends would take more memory than was reserved for it.
func emptied(b []byte, size int) []byte {
	if cap(b) < size {
		return make([]byte, 0, size)
	}
	return b[:0]
}

// served converts a whole page from stored form to the form that readers get, by adding offsets if
// the page needs them.
func served(page *store.Page, stored []byte) []byte {
	if !page.Offsets {
		return stored
	}
	return page.WithOffsets(make([]byte, 0, stream.SizeWithOffsets(stored)), stored, page.From)
}

// growthFactor returns the maximum ratio of served bytes to stored bytes.
func growthFactor(offsets bool) uint64 {
	if offsets {
		return message.MaxGrowth
	}
	return 1
}
