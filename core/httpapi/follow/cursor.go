package follow

import (
	"unicode/utf8"

	"ursula/core/httpapi/renewal"
	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// Start says where a client begins to read a stream.
type Start struct {
	Name     stream.Name
	From     stream.Offset
	Now      bool // start at the tail, and ignore From
	Earliest bool // start at the earliest retained message, and ignore From
}

// phase says what a List is currently doing with one of its streams.
type phase uint8

const (
	idle    phase = iota // the client is up to date; waiting for a change
	queued               // waiting for a read to start, or for a retry
	reading              // waiting for the result of a read
	done                 // the stream is closed or has failed
)

// cursor holds a List's state for one stream: how far the client has got, and what the List is
// doing with the stream.
type cursor struct {
	Start // where the next read begins; the inbox reads Start.Name concurrently
	// id is the stream's Info.ID, to detect that it was recreated; 0 before the first read.
	id       uint64
	present  uint64 // the Offset.Incarnation of newly appended bytes (Info.CurrentIncarnation)
	encoding sse.Encoding
	legacy   bool
	offsets  bool // State messages get headers.offset
	phase    phase
	again    bool // the stream changed after the current read began, so it must be read again
	tried    bool // at least one read has finished
	delayed  bool // the client was sent a "delayed" event
	lagging  bool // the last SSE event did not bring the client up to date
	cold     bool // the last read met cold bytes, and did not reach the tail
	flagged  bool // this cursor is in inbox.flagged; guarded by inbox.mu

	interrupted bool           // the catch-up ends with the current read
	pages       *store.CatchUp // nil unless the stream waits for the next turn of a catch-up
	hold        *renewal.Hold  // keeps a sliding TTL from ending; may be nil
}

// request returns the store request that reads up to turnBytes bytes from the position in s.
func (s *Start) request() store.ReadRequest {
	return store.ReadRequest{From: s.From, Now: s.Now, Earliest: s.Earliest, Max: turnBytes, Live: true}
}

// covers reports whether the client has already received everything that the change e reports, so
// that e can be skipped.
func (c *cursor) covers(e *stream.Event) bool {
	return e.ID == c.present && c.id != 0 && e.To <= c.From.Position && !e.Closed && !e.Gone
}

// isContiguous reports whether the data of the change e can be sent to the client directly, without
// a read. That needs three things:
//   - e includes the appended bytes. Some changes report only their range.
//   - Those bytes begin at the client's offset.
//   - No read of the stream is queued or running.
func (c *cursor) isContiguous(e *stream.Event) bool {
	return c.phase == idle && e.ID == c.present && e.From == c.From.Position && !e.Gone && uint64(len(e.Data)) == e.To-e.From
}

// part is what one SSE data event carries: some bytes of one stream, and that stream's status.
type part struct {
	data             []byte
	pieces           *store.Page // if not nil, holds the JSON messages instead of data
	contentType      string      // set only in the stream's first event
	upToDate, closed bool
}

// held returns how many bytes at the end of a text part are an incomplete UTF-8 character, and so
// must not be sent yet.
func (c *cursor) held(p *part) int {
	if c.encoding != sse.Text || p.closed {
		return 0
	}
	return store.UnfinishedRune(p.data)
}

// takeChange moves the client's offset (c.From) past the data of a stream change, and returns the
// content of the SSE event to send. The change must begin at that offset; check this with
// cursor.isContiguous.
func (c *cursor) takeChange(e *stream.Event) part {
	p := part{data: e.Data, upToDate: true, closed: e.Closed}
	p.data = p.data[:len(p.data)-c.held(&p)]
	if len(p.data) == 0 {
		// Keep c.From: at the end of a fork's inherited bytes, its incarnation is the source's, not
		// e.ID.
		return p
	}
	c.From = stream.Offset{Position: e.From + uint64(len(p.data)), Incarnation: e.ID}
	if c.legacy {
		c.From.Incarnation = stream.LegacyIncarnation
	}
	if c.offsets {
		p.data = e.WithOffsets(c.From.Incarnation)
	}
	return p
}

// takePage moves the client's offset (c.From) past a page that was read, and returns the content of
// the SSE event to send. data holds the page's bytes.
func (c *cursor) takePage(page *store.Page, data []byte) part {
	info := &page.Info
	p := part{data: data, upToDate: page.UpToDate() || page.Closed(), closed: page.Closed()}
	if c.id == 0 {
		p.contentType = info.ContentType
	}
	c.id, c.present, c.legacy, c.encoding = info.ID, info.CurrentIncarnation(), info.Legacy(), sse.EncodingOf(info.ContentType)
	held := c.held(&p)
	p.data = data[:len(data)-held]
	c.offsets = page.Offsets
	if c.offsets {
		p.data = page.WithOffsets(make([]byte, 0, stream.SizeWithOffsets(data)), data, page.From)
	}
	c.From, c.Now, c.Earliest = info.At(page.Next-uint64(held)), false, false
	return p
}

// eventOverhead estimates the bytes of an SSE data event, not counting the stream's name and data.
const eventOverhead = 160

const beginMessages = `,"messages":[`

// send adds an SSE data event with p to the connection's buffer. The cursor must already have been
// advanced past p.
func (c *cursor) send(to *conn, p part) {
	size := len(p.data)
	if p.pieces != nil {
		size = int(p.pieces.Size())
	} else if c.encoding != sse.JSON {
		size += size / 2
	}
	to.begin("data", len(c.Name)+size)
	out := &to.out
	c.describe(out, p)
	switch {
	case p.pieces != nil:
		out.Literal(beginMessages)
		to.writePieces(p.pieces)
		out.EndArray()
	case len(p.data) == 0:
	case c.encoding == sse.JSON:
		out.Literal(beginMessages)
		out.JSON([][]byte{p.data})
		out.EndArray()
	case c.encoding == sse.Text && utf8.Valid(p.data):
		out.Literal(`,"text":"`)
		to.writeText(p.data)
		out.Literal(`"`)
	default:
		out.Literal(`,"base64":"`)
		out.Base64([][]byte{p.data})
		out.Literal(`"`)
	}
	out.Literal("}")
	to.finish()
}

// describe writes the members of a data event that precede the data.
func (c *cursor) describe(out *sse.Writer, p part) {
	const maxOffset = 64 // bytes of the member next_offset
	out.Literal(`{"stream_id":`)
	out.Bytes(marshal(c.Name.Path()))
	out.Room(maxOffset)
	out.Buffer = append(c.From.AppendTo(append(out.Buffer, `,"next_offset":"`...)), '"')
	if p.contentType != "" {
		out.Literal(`,"content_type":`)
		out.Bytes(marshal(p.contentType))
	}
	if p.upToDate {
		out.Literal(`,"up_to_date":true`)
	}
	if p.closed {
		out.Literal(`,"closed":true`)
	}
}
