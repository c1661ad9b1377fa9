package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"ursula/core/feed"
	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// eventEncoder encodes a stream's data as SSE events for one client, and tracks the client's
// position. It does no I/O.
//
// It never splits a UTF-8 character of a text stream between two events. If the data ends inside a
// character, it holds those bytes back until the rest of the character has arrived or the stream is
// closed.
type eventEncoder struct {
	frames   *frameEncoders
	pos      uint64 // stream position after the bytes that were read, including the held ones
	limit    uint64 // maximum bytes in one data event; 0 if the client set no limit
	cursor   uint64 // Stream-Cursor value for this client alone; 0 if it uses the shared one
	nHeld    int    // bytes of an incomplete character before pos, not sent yet
	held     [3]byte
	encoding sse.Encoding
	envelope bool // each record is sent with its number
	offsets  bool // State messages get headers.offset
	lines    bool // JSON messages are sent as lines, and not as an array

	records    *sse.Records // nil for a client that reads by offset
	maxRecords uint64       // maximum records in one data event; 0 without a limit
	info       stream.Info  // the stream's state at the time of the request
}

// describeData sets the header that gives the content type of the data in SSE events, after any
// base64 is decoded.
func (enc *eventEncoder) describeData(head http.Header) {
	contentType := safeContentType(enc.info.ContentType)
	switch {
	case enc.envelope:
		contentType = typeEnvelope
	case enc.lines:
		contentType = typeLines
	}
	head[hDataContentType] = []string{contentType}
	if enc.info.JSON {
		vary(head, byAccept)
	}
}

// sent returns the position after the bytes that were sent, where a reconnect would resume.
func (enc *eventEncoder) sent() uint64 { return enc.pos - uint64(enc.nHeld) }

// next returns the offset after the bytes that were sent, where a reconnect would resume.
func (enc *eventEncoder) next() stream.Offset { return enc.info.At(enc.sent()) }

// exceeds reports whether any of the entries is too large for the client's limit on the bytes of
// one SSE event. Each entry is one change of the stream, such as an append, as the change feed
// delivers it.
func (enc *eventEncoder) exceeds(entries []*feed.Entry) bool {
	return enc.limit > 0 && slices.ContainsFunc(entries, func(e *feed.Entry) bool {
		return growthFactor(enc.offsets)*(e.To-e.From)+uint64(enc.nHeld) > enc.limit
	})
}

// shared returns the SSE encoding that all readers of the stream share for entries, the changes to
// be sent next. It returns nil if this client needs its own encoding, which is so in each of these
// cases:
//   - there is more than one change;
//   - the change begins or ends inside a UTF-8 character;
//   - the client reads by record number or as NDJSON;
//   - the client needs its own Stream-Cursor value;
//   - the change has too many lines to be shared (see frame.wire);
//   - the change has no data.
//
// The last case is for a change that closes a fork which has only inherited bytes. Offsets in
// inherited bytes carry the source's incarnation (see stream.Offset), and so must the offset of
// such a fork's tail. The shared encoding would put the fork's incarnation into that offset.
func (enc *eventEncoder) shared(entries []*feed.Entry) *frame {
	if enc.records != nil || enc.lines || len(entries) > 1 || enc.nHeld > 0 || entries[0].To == entries[0].From {
		return nil
	}
	if f := enc.frame(entries[0]); f.isWhole() && enc.sharesCursor() {
		return f
	}
	return nil
}

func (enc *eventEncoder) frame(e *feed.Entry) *frame {
	encode := enc.frames.current[enc.encoding]
	if enc.info.Legacy() {
		encode = enc.frames.legacy[enc.encoding]
	}
	f := e.Shared(encode).(*frame)
	if enc.offsets {
		return f.withOffsets()
	}
	return f
}

// recordOverhead is the most that the framing of an event and an envelope add to a record.
const recordOverhead = 64 + maxEnvelopeStart

// recordsSize returns an upper bound on the data events for records of the given size and number.
func (enc *eventEncoder) recordsSize(size, records int) int {
	events := records/int(min(enc.maxRecords, uint64(records)+1)) + 1
	if enc.lines {
		size += records * len(sse.NextLine)
	}
	return size + events*recordOverhead
}

// pageSize returns an upper bound on the events of a page, whatever its bytes are.
func (enc *eventEncoder) pageSize(page *store.Page) int {
	size := int(page.Len() * growthFactor(page.Offsets))
	if enc.maxRecords > 0 {
		return enc.recordsSize(size, int(page.Len())/minRecord) + eventOverhead
	}
	return enc.encoding.MaxSize(size) + eventOverhead
}

// entriesSize returns an upper bound on the events of the given stream changes.
func (enc *eventEncoder) entriesSize(entries []*feed.Entry) (total int) {
	for _, e := range entries {
		size := enc.encoding.Size(e.Data)
		if enc.offsets {
			size = stream.SizeWithOffsets(e.Data)
		}
		if enc.maxRecords > 0 {
			size = enc.recordsSize(size, int(stream.CountRecords(e.Data)))
		}
		total += size + eventOverhead
	}
	return total
}

// writeEntry encodes one stream change as an SSE data event and a control event for this client. If
// newest is true, the control event says that the client is up to date. writeEntry writes nothing
// if all bytes of the change are held back as an incomplete UTF-8 character.
func (enc *eventEncoder) writeEntry(out *sse.Writer, e *feed.Entry, newest bool) {
	before := enc.sent()
	enc.pos = e.To
	if enc.maxRecords > 0 {
		data := e.Data
		if enc.offsets {
			data = e.WithOffsets(enc.next().Incarnation)
		}
		enc.writeRecords(out, e.Data, data, e.From)
	} else if shared := enc.frame(e); enc.nHeld == 0 && shared.isWhole() {
		enc.count(e.Data)
		out.Bytes(shared.wire[:shared.control])
	} else {
		text := enc.join(&e.Event)
		writeData(out, enc.encoding, text, enc.next())
	}
	if enc.sent() > before || e.Closed {
		out.Control(sse.Control{
			Next: enc.next(), Cursor: enc.nextCursor(), UpToDate: newest, Closed: e.Closed, Records: enc.records,
		})
	}
}

// join returns the text to send for the stream change e, so that no UTF-8 character is split. The
// text begins with enc.held, the incomplete character at the end of the previous data, and
// continues with e.Data. If it ends with another incomplete character, join saves those bytes in
// enc.held for the next call. If e closes the stream, join holds nothing back.
func (enc *eventEncoder) join(e *stream.Event) [][]byte {
	text := append(enc.held[:enc.nHeld:enc.nHeld], e.Data...)
	enc.nHeld = 0
	if !e.Closed {
		enc.nHeld = store.UnfinishedRune(text)
	}
	whole := len(text) - enc.nHeld
	copy(enc.held[:], text[whole:])
	return [][]byte{text[:whole]}
}

// hold removes an incomplete UTF-8 character from the end of the given text, and returns the rest.
// It saves the removed bytes in enc.held. It removes nothing if the stream is not text, or if end
// is true, which means that nothing can complete the character: the stream is closed after these
// bytes, or they end before the tail, where pages split no character.
func (enc *eventEncoder) hold(parts [][]byte, end bool) [][]byte {
	enc.nHeld = 0
	if enc.encoding != sse.Text || end {
		return parts
	}
	var last []byte
	for i := len(parts) - 1; i >= 0 && len(last) < len(enc.held); i-- {
		last = slices.Concat(parts[i][max(0, len(parts[i])-len(enc.held)):], last)
	}
	enc.nHeld = store.UnfinishedRune(last)
	copy(enc.held[:], last[len(last)-enc.nHeld:])
	return dropLast(parts, enc.nHeld)
}

// dropLast returns the given byte slices without the last n bytes of their concatenation. It does
// not modify its argument.
func dropLast(parts [][]byte, n int) [][]byte {
	if n == 0 {
		return parts
	}
	parts = slices.Clone(parts)
	for n > 0 {
		last := len(parts) - 1
		cut := min(n, len(parts[last]))
		parts[last] = parts[last][:len(parts[last])-cut]
		n -= cut
		if len(parts[last]) == 0 {
			parts = parts[:last]
		}
	}
	return parts
}

// count advances enc.records.Next, the client's next record number, by one for each record in the
// given slices. It does nothing if the client reads by offset instead of by record number.
func (enc *eventEncoder) count(parts ...[]byte) {
	if enc.records == nil {
		return
	}
	for _, part := range parts {
		enc.records.Next += stream.CountRecords(part)
	}
}

// writeRecords encodes whole JSON records as SSE data events. The records are given as stored (see
// stream.FrameJSON) and as they are served, together with the stream position where they start.
// Each event has at most enc.maxRecords records, if that is set.
func (enc *eventEncoder) writeRecords(out *sse.Writer, stored, served []byte, at uint64) {
	for len(stored) > 0 && out.Err == nil {
		length, count := stream.SkipJSON(stored, cmp.Or(enc.maxRecords, maxInteger))
		stored, at = stored[length:], at+uint64(length)
		if enc.offsets {
			length, _ = stream.SkipJSON(served, count)
		}
		switch {
		case enc.envelope:
			writeEnvelope(out, enc.records.Next, served[:length], enc.info.At(at))
		case enc.lines:
			writeLines(out, served[:length], enc.info.At(at))
		default:
			out.Data(sse.JSON, [][]byte{served[:length]}, enc.info.At(at))
		}
		served = served[length:]
		if enc.records != nil {
			enc.records.Next += count
		}
	}
}

// writeEnvelope writes a data event with one stored record in an envelope.
func writeEnvelope(out *sse.Writer, number uint64, stored []byte, next stream.Offset) {
	record, _ := stream.CutMessage(stored)
	out.Begin(next)
	out.Room(maxEnvelopeStart)
	out.Buffer = appendEnvelopeStart(out.Buffer, number)
	out.Bytes(record)
	out.Literal(envelopeEnd + sse.End)
}

// writeLines writes a data event with stored records as NDJSON.
func writeLines(out *sse.Writer, stored []byte, next stream.Offset) {
	out.Begin(next)
	for len(stored) > 0 {
		var record []byte
		record, stored = stream.CutMessage(stored)
		out.Bytes(record)
		out.Literal(sse.NextLine)
	}
	out.Literal(sse.End)
}

// sharesCursor reports whether this client gets the same Stream-Cursor value as all other readers.
// That shared value comes from the clock, and grows by one every 20 s (see cursors.interval).
//
// A client must get a higher value than its request had. If the shared value is too low for that,
// the client gets a private one, enc.cursor. Once the shared value exceeds enc.cursor, sharesCursor
// clears that field.
func (enc *eventEncoder) sharesCursor() bool {
	if enc.cursor > 0 && enc.cursor < enc.frames.cursors.interval() {
		enc.cursor = 0
	}
	return enc.cursor == 0
}

func (enc *eventEncoder) nextCursor() uint64 {
	if enc.sharesCursor() {
		return enc.frames.cursors.interval()
	}
	return enc.cursor
}
