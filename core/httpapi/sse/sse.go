// Package sse encodes stream bytes as Server-Sent Events (PROTOCOL.md 5.8): data lines for
// each kind of stream, and the control event. It also finds where UTF-8 text may be cut. No
// bytes of a stream can end an event or begin another one. The package does not know
// connections or time.
package sse

import (
	"bytes"
	"strconv"
	"strings"

	"ursula/core/stream"
)

// Encoding is the form of data in an event.
type Encoding uint8

const (
	Text   Encoding = iota // unchanged, but every kind of line end becomes "\n"
	JSON                   // framed messages, as one array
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

// AppendData appends a data event with the bytes of parts, which end at next. For
// JSON they must be whole framed messages, at least one.
func AppendData(dst []byte, encoding Encoding, parts [][]byte, next stream.Offset) []byte {
	dst = AppendBegin(dst, next)
	switch encoding {
	case JSON:
		dst = AppendJSON(append(dst, '['), parts)
		dst = append(bytes.TrimSuffix(dst, []byte{','}), ']')
	case Base64:
		dst = appendBase64(dst, parts)
	default:
		dst = appendText(dst, parts)
	}
	return append(dst, End...)
}

// AppendBegin begins a data event whose data ends at next.
func AppendBegin(dst []byte, next stream.Offset) []byte {
	return append(appendID(dst, next, "\n"), dataEvent+field...)
}

// AppendJSON appends a part of a JSON array, without the newlines between messages.
func AppendJSON(dst []byte, parts [][]byte) []byte {
	for _, part := range parts {
		for line := range bytes.SplitSeq(part, []byte{'\n'}) {
			dst = append(dst, line...)
		}
	}
	return dst
}

// End ends every event.
const End = "\n\n"

// Control is the content of a control event.
type Control struct {
	Next     stream.Offset // offset to go on from
	Cursor   uint64        // left out when Closed
	UpToDate bool
	Closed   bool // implies UpToDate
	Records  *Records
}

// Records are the numbers that control events have for those who read by record.
type Records struct {
	First uint64 // that is kept
	Next  uint64 // to go on from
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
