// Package sse encodes stream bytes as Server-Sent Events (PROTOCOL.md 5.8). It writes the data
// events for each kind of stream, and the control events. It also finds the places where UTF-8 text
// can be split safely.
//
// The encoding prevents injection: whatever bytes a stream contains, they cannot end an event or
// begin another one. The package does not deal with connections or timing.
package sse

import (
	"strconv"
	"strings"

	"ursula/core/stream"
)

// Encoding is the form of data in an event.
type Encoding uint8

const (
	Text   Encoding = iota // unchanged, but every kind of line end becomes "\n"
	JSON                   // JSON messages, as one array
	Base64                 // standard base64 with padding, on one line
)

// EncodingOf returns the encoding for streams of a content type.
func EncodingOf(contentType string) Encoding {
	media := stream.MediaType(contentType)
	switch {
	case media == "application/json":
		return JSON
	case strings.HasPrefix(media, "text/"):
		return Text
	}
	return Base64
}

const (
	dataEvent    = "event: data\n"
	controlEvent = "event: control\ndata:"
	field        = "data:"
)

// AppendData appends an SSE data event with the bytes in parts to dst. next becomes the event's id,
// and must be the stream offset after those bytes. With the JSON encoding, the bytes must be one or
// more whole messages, each followed by ",\n".
func AppendData(dst []byte, encoding Encoding, parts [][]byte, next stream.Offset) []byte {
	w := Writer{Buffer: dst}
	w.Data(encoding, parts, next)
	return w.Buffer
}

// AppendBegin appends the start of a data event to dst. The event's id is the given offset, which
// must be the offset after its data.
func AppendBegin(dst []byte, next stream.Offset) []byte {
	return append(appendID(dst, next, "\n"), dataEvent+field...)
}

// End ends every event.
const End = "\n\n"

// Control is the content of an SSE control event. That event tells the client the offset at which
// to resume, and whether it has read up to the tail.
type Control struct {
	Next     stream.Offset // offset at which to resume
	Cursor   uint64        // left out when Closed
	UpToDate bool
	Closed   bool // implies UpToDate
	Records  *Records
}

// Records holds the record numbers that a control event includes if the client reads by record
// number.
type Records struct {
	First uint64 // first retained record
	Next  uint64 // record at which to resume
}

// AppendControl appends a control event.
func AppendControl(dst []byte, c Control) []byte {
	dst = appendID(dst, c.Next, "\n")
	dst = append(dst, controlEvent+`{"streamNextOffset":"`...)
	dst = c.Next.AppendTo(dst)
	dst = append(dst, '"')
	if r := c.Records; r != nil {
		dst = strconv.AppendUint(append(dst, `,"streamFirstRecord":`...), r.First, 10)
		dst = strconv.AppendUint(append(dst, `,"streamNextRecord":`...), r.Next, 10)
	}
	if !c.Closed {
		dst = append(dst, `,"streamCursor":"`...)
		dst = strconv.AppendUint(dst, c.Cursor, 10)
		dst = append(dst, '"')
	}
	if c.UpToDate || c.Closed {
		dst = append(dst, `,"upToDate":true`...)
	}
	if c.Closed {
		dst = append(dst, `,"streamClosed":true`...)
	}
	return append(dst, "}\n\n"...)
}

// These constants are SSE retry fields. When a connection ends, a browser's EventSource waits for
// the number of milliseconds in the last retry field. It then reconnects to its original URL, and
// sends the last event id that it received in the Last-Event-ID header.
const (
	// First is sent before the first event of a connection. It sets the client's reconnect delay to
	// one second. That delay applies if the connection breaks unexpectedly, for example because the
	// node dies.
	First = "retry:1000\n"
	// Last is sent just before the server ends a connection on purpose. It tells the client to
	// reconnect after only 100 ms.
	Last = "retry:100\n"
	// Later is a complete SSE block that only sets the reconnect delay. Send it as the whole body
	// of a response to make an EventSource try again in one second.
	Later = First + "\n"
)

// stillOpen is a suffix for SSE event ids. It means that when the id was sent, the client had not
// been told that the stream is closed (see AppendOpenID).
const stillOpen = ":open"

// AppendOpenID appends a heartbeat to dst: an SSE block that has only an id, and so dispatches no
// event. The id is the given offset followed by ":open".
//
// The suffix matters if the stream is later closed at that offset, and the client reconnects with
// this id. For an id without the suffix, the server assumes that the client has seen the event that
// reports the closure. It responds with 204, which stops an EventSource from reconnecting. For an
// id with the suffix, the server reports the closure.
func AppendOpenID(dst []byte, next stream.Offset) []byte {
	return appendID(dst, next, stillOpen+"\n\n")
}

func appendID(dst []byte, next stream.Offset, end string) []byte {
	dst = append(dst, "id:"...)
	dst = next.AppendTo(dst)
	return append(dst, end...)
}

// ParseID returns the offset in a Last-Event-ID, and whether the id has the suffix ":open", which
// means that the client has not been told of a closure at that offset.
func ParseID(id string) (next stream.Offset, open bool, err error) {
	token, open := strings.CutSuffix(id, stillOpen)
	next, err = stream.ParseOffset(token)
	return next, open, err
}
