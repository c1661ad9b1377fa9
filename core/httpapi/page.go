package httpapi

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"ursula/core/httpapi/writev"
	"ursula/core/store"
)

// responseStall is how long a client may take for one write (see progressStep) before its response
// counts as stalled. A stalled response may be aborted if other requests are waiting for memory.
const responseStall = 5 * time.Second

// writeDeadline is a function that sets the write deadline of a response. It is used to abort a
// write that is blocked because the client does not read.
type writeDeadline func(time.Time) error

// newWriteDeadline returns the function that sets w's write deadline. Other requests call it to
// abort the response when they need the response's memory. If the response has reserved no memory,
// they have no reason to abort it, and newWriteDeadline returns nil.
func newWriteDeadline(w http.ResponseWriter, mem *reservation) writeDeadline {
	if mem.all == 0 {
		return nil
	}
	return http.NewResponseController(w).SetWriteDeadline
}

// Interrupt aborts the response. It sets a deadline in the past, which makes the current write and
// later ones fail.
func (set writeDeadline) Interrupt() { _ = set(time.Unix(1, 0)) }

// finish must be called after the last write of a response. It keeps the connection usable for the
// next request.
//
// When another request needs this response's memory, it aborts the response by setting a write
// deadline in the past. That may happen just after the last write has succeeded. The deadline would
// then break the next response on the connection, so finish clears it.
func (set writeDeadline) finish(mem *reservation) {
	if mem.endTransfer() {
		_ = set(time.Time{})
	}
}

// pageWriter loads pages and writes them to clients. It charges their memory to the budget that all
// responses share.
type pageWriter struct {
	responses    *memory
	searches     searches
	pieceBytes   int64
	uncompressed bool
	errs         errorWriter
	bursts       writev.Bursts
}

// load reserves the given memory for a page, and reads its first piece (see store.Piece). Call it
// before writing the response headers, so that a failure can still be reported with an HTTP error
// status. The caller releases the reservation.
func (p *pageWriter) load(ctx context.Context, client string, page *store.Page, bytes int64) (reservation, error) {
	mem, err := p.reserve(ctx, client, page, bytes)
	if err == nil {
		err = loadFirst(ctx, page, &mem)
	}
	return mem, err
}

// reserve takes all the memory for a page in one step. Responses that each held a part while they
// waited for the rest would block each other. After an error the reservation is empty.
func (p *pageWriter) reserve(ctx context.Context, client string, page *store.Page, bytes int64) (reservation, error) {
	mem := reservation{memory: p.responses, client: client, isLarge: page.Len() > smallBody}
	err := mem.growTo(ctx, bytes)
	if err != nil {
		mem.release()
	}
	return mem, err
}

// loadFirst reads the first piece of a page. If that fails, it releases the page's reservation.
func loadFirst(ctx context.Context, page *store.Page, mem *reservation) error {
	if err := page.Advance(ctx); err != nil && err != io.EOF {
		mem.release()
		return err
	}
	return nil
}

// pieceSize returns the size of the largest piece of a page that is not loaded yet.
func (p *pageWriter) pieceSize(page *store.Page) int64 {
	return max(min(int64(page.Len()), p.pieceBytes), int64(page.Preloaded()))
}

// bodyMemory returns the memory that writePage needs.
func (p *pageWriter) bodyMemory(r *http.Request, page *store.Page, asLines bool) int64 {
	return p.bodyCopies(r, page, asLines) * p.pieceSize(page)
}

// bodyCopies returns the bytes that writePage holds for each byte of a piece. Each conversion has a
// buffer, and the piece is released once it is converted.
func (p *pageWriter) bodyCopies(r *http.Request, page *store.Page, asLines bool) int64 {
	copies := int64(0)
	if page.Offsets {
		copies += offsetsMemoryFactor
	}
	if asLines && page.Info.JSON {
		copies += int64(growthFactor(page.Offsets))
	}
	if p.compresses(r, page) {
		copies += int64(growthFactor(page.Offsets))
	}
	return max(copies, 1)
}

// eventMemory returns the memory that the data of a page needs while it is encoded as SSE events.
// The buffer of the events is not included.
//
// SSE reads ask for at most one piece, so a page is larger only if it has a large record or append.
// Most kinds of events need such a page whole.
func (p *pageWriter) eventMemory(page *store.Page, maxRecords uint64) int64 {
	switch {
	case page.Offsets:
		return offsetsMemoryFactor * int64(page.Len())
	case encodesInPieces(page, maxRecords):
		return p.pieceSize(page)
	}
	return int64(page.Len())
}

// encodesInPieces reports whether the SSE event of a page can be encoded piece by piece.
func encodesInPieces(page *store.Page, maxRecords uint64) bool {
	return page.Info.JSON && !page.Offsets && maxRecords == 0
}

// setTag sets the ETag header to the page's entity tag. If the response will be compressed, it
// marks the tag as weak.
func (p *pageWriter) setTag(head http.Header, r *http.Request, page *store.Page, q *query) {
	tag := pageTag(page, q)
	if p.isCompressible(page) {
		vary(head, byEncoding)
		if p.compresses(r, page) {
			tag = "W/" + tag
		}
	}
	if page.Info.JSON {
		vary(head, byAccept)
	}
	head["Etag"] = []string{tag}
}

// writePage streams a page to the client, starting with the piece that is already loaded. If a
// later piece cannot be read, writePage aborts the connection. The client then gets fewer bytes
// than Content-Length says, or an unfinished response of unknown length, so it never mistakes a
// partial page for a complete one.
func (p *pageWriter) writePage(w http.ResponseWriter, r *http.Request, page *store.Page, mem *reservation, lines bool) {
	body := newPageBody(page, lines)
	if p.compresses(r, page) {
		body.compressor = newCompressor()
	}
	parts := body.parts()
	body.describe(w.Header(), parts)
	w.WriteHeader(http.StatusOK)
	out := download{sender: newSender(w, r, mem)}
	if !body.isConverted() {
		out.bursts = &p.bursts
	}
	defer out.close()
	copies := p.bodyCopies(r, page, lines)
	for {
		if out.send(page, parts) != nil {
			panic(http.ErrAbortHandler) // otherwise net/http would treat the response as complete
		}
		// The time to fetch a piece must not count as a stall of the client.
		if !page.Last() && mem.endTransfer() {
			panic(http.ErrAbortHandler)
		}
		switch err := page.Advance(r.Context()); {
		case err == io.EOF:
			return
		case err != nil:
			p.errs.abort(r, err)
		}
		if err := body.offsets.reserve(r.Context(), mem, 0, copies); err != nil {
			p.errs.abort(r, err)
		}
		parts = body.parts()
	}
}

// messageEnd follows each message in a JSON stream.
const messageEnd = ",\n"

// pageBody encodes a page as a response body. The bytes of a non-JSON stream are sent unchanged.
// JSON messages are sent as an array or as NDJSON lines.
//
// The array of a nonempty page has exactly as many bytes as the stored messages: it gains two
// brackets, and loses the two-byte separator after the last message.
type pageBody struct {
	page *store.Page
	size uint64
	left uint64 // bytes of messages still to be written
	open []byte // the opening bracket, until it is written

	offsets    *offsetAdder // nil if messages are sent as they are stored
	lines      *lines       // nil for an array
	compressor *compressor  // nil for an uncompressed body
}

func newPageBody(page *store.Page, asLines bool) pageBody {
	size := page.Len()
	switch {
	case !page.Info.JSON:
		return pageBody{page: page, size: size}
	case asLines:
		return pageBody{page: page, offsets: newOffsetAdder(page), lines: &lines{}}
	case page.Offsets && size > 0:
		return pageBody{page: page, offsets: newOffsetAdder(page), open: []byte{'['}}
	}
	left := size - min(size, uint64(len(messageEnd)))
	return pageBody{page: page, size: left + uint64(len("[]")), left: left, open: []byte{'['}}
}

// isConverted reports whether the body is sent from buffers of its own, and not from the page.
func (b *pageBody) isConverted() bool {
	return b.compressor != nil || b.lines != nil || b.offsets != nil
}

// describe sets the Content-Type, Content-Encoding and Content-Length headers. first is the page's
// first piece in encoded form. If the page has only that piece, first is the whole body, so the
// length is known even for a converted or compressed body.
func (b *pageBody) describe(head http.Header, first [][]byte) {
	setContentType(head, b.page.Info.ContentType)
	if b.lines != nil {
		head["Content-Type"] = []string{typeLines}
	}
	if b.compressor != nil {
		head["Content-Encoding"] = gzipped
	}
	size := b.size
	if b.isConverted() {
		if !b.page.Last() {
			return // the length is unknown
		}
		size = (&store.Piece{Parts: first}).Size()
	}
	setUint(head, "Content-Length", size)
}

// parts returns the encoded bytes for the page's current piece. They are copied only if they are
// compressed or converted, and the piece is then released.
func (b *pageBody) parts() [][]byte {
	parts := b.plain()
	if b.compressor != nil {
		parts = b.compressor.add(parts, b.page.Last())
	}
	if b.isConverted() {
		b.page.Piece.Release()
	}
	return parts
}

func (b *pageBody) plain() [][]byte {
	if !b.page.Info.JSON {
		return b.page.Parts
	}
	parts, surplus := b.page.Parts, 0 // surplus is the bytes of the last separator
	if b.offsets != nil {
		parts = b.offsets.add()
	}
	switch size := b.page.Size(); {
	case b.lines != nil:
		return b.lines.add(parts)
	case b.offsets == nil:
		kept := min(size, b.left)
		b.left, surplus = b.left-kept, int(size-kept)
	case b.page.Last():
		surplus = len(messageEnd)
	}
	parts = slices.Concat([][]byte{b.open}, dropLast(parts, surplus))
	b.open = nil
	if b.page.Last() {
		parts = append(parts, []byte{']'})
	}
	return parts
}
