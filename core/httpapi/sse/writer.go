package sse

import (
	"bytes"
	"encoding/base64"

	"ursula/core/stream"
)

// MinBuffer is the least capacity of the buffer of a Writer that has a Sink.
const MinBuffer = 512

// Sink takes the content of a full buffer.
type Sink interface {
	// Spill sends p, which may end inside an event. More bytes always follow.
	Spill(p []byte) error
}

// Writer encodes events into a buffer. Events can be many times as large as their data: each line
// of text gains five bytes, and each record may be an event. With a Sink, the Writer spills the
// buffer whenever it is full, so that its memory does not depend on the data.
//
// The last byte that was written is always in the buffer. The caller sends what remains there.
type Writer struct {
	Buffer []byte
	Sink   Sink  // if nil, Buffer grows instead
	Err    error // the first error of Sink; the bytes that follow are dropped
}

// Room makes room for the caller to append n bytes to Buffer. n is at most MinBuffer.
func (w *Writer) Room(n int) {
	if w.Sink != nil && w.Free() < n {
		w.spill()
	}
}

// Free returns the number of bytes that fit into Buffer.
func (w *Writer) Free() int { return cap(w.Buffer) - len(w.Buffer) }

func (w *Writer) spill() {
	if w.Err == nil {
		w.Err = w.Sink.Spill(w.Buffer)
		if w.Err != nil { // after a failed write, HTTP/2 may still read the buffer
			w.Buffer = make([]byte, 0, MinBuffer)
		}
	}
	w.Buffer = w.Buffer[:0]
}

// Bytes writes p unchanged.
func (w *Writer) Bytes(p []byte) {
	if len(p) > w.Free() {
		p = w.spillUntilFits(p)
	}
	w.Buffer = append(w.Buffer, p...)
}

// spillUntilFits writes the beginning of p, and returns the rest, which fits into the buffer.
func (w *Writer) spillUntilFits(p []byte) []byte {
	for w.Sink != nil && len(p) > w.Free() {
		n := w.Free()
		w.Buffer, p = append(w.Buffer, p[:n]...), p[n:]
		w.spill()
	}
	return p
}

// Literal writes a text of at most MinBuffer bytes unchanged.
func (w *Writer) Literal(text string) {
	w.Room(len(text))
	w.Buffer = append(w.Buffer, text...)
}

// Upper bounds on the bytes that AppendBegin and AppendControl append.
const (
	maxBegin   = 64
	maxControl = 272
)

// Begin writes the start of a data event. See AppendBegin.
func (w *Writer) Begin(next stream.Offset) {
	w.Room(maxBegin)
	w.Buffer = AppendBegin(w.Buffer, next)
}

// Control writes a control event.
func (w *Writer) Control(c Control) {
	if w.Sink == nil || w.Free() >= maxControl {
		w.Buffer = AppendControl(w.Buffer, c)
		return
	}
	// It may still fit, and should go in one write with its data.
	var event [maxControl]byte
	w.Bytes(AppendControl(event[:0], c))
}

// Data writes a data event. See AppendData.
func (w *Writer) Data(encoding Encoding, parts [][]byte, next stream.Offset) {
	w.Begin(next)
	switch encoding {
	case JSON:
		w.Literal("[")
		w.JSON(parts)
		w.EndArray()
	case Base64:
		w.Base64(parts)
	default:
		w.text(parts)
	}
	w.Literal(End)
}

// JSON writes the bytes of JSON messages, and leaves out the newline that is stored after each
// message. A newline would end the SSE data line. The caller supplies the brackets of the array.
func (w *Writer) JSON(parts [][]byte) {
	for _, part := range parts {
		for line := range bytes.SplitSeq(part, []byte{'\n'}) {
			w.Bytes(line)
		}
	}
}

// EndArray replaces the comma after the last JSON message with the end of the array.
func (w *Writer) EndArray() {
	w.Buffer = bytes.TrimSuffix(w.Buffer, []byte{','})
	w.Literal("]")
}

// NextLine ends a line of an event's data, and begins another.
const NextLine = "\n" + field

// text writes an SSE data line for each line of text. A line ends with \n, \r\n or \r. SSE clients
// strip one space after "data:". So if a line begins with a space, text adds a second space for the
// client to strip.
func (w *Writer) text(parts [][]byte) {
	previous := byte('\n')
	for _, part := range parts {
		// Splitting at the rare \r first searches each byte once for each kind of line end.
		for section := range bytes.SplitAfterSeq(part, []byte{'\r'}) {
			for line := range bytes.Lines(section) {
				w.line(line, previous)
				previous = line[len(line)-1]
			}
		}
	}
}

// line writes text that is not empty, and in which only the last byte may be \n or \r. previous is
// the byte before it.
func (w *Writer) line(text []byte, previous byte) {
	if previous == '\r' && text[0] == '\n' {
		return
	}
	if isLineEnd(previous) && text[0] == ' ' {
		w.Literal(" ")
	}
	if last := len(text) - 1; isLineEnd(text[last]) {
		w.Bytes(text[:last])
		w.Literal(NextLine)
	} else {
		w.Bytes(text)
	}
}

func isLineEnd(b byte) bool { return b == '\n' || b == '\r' }

// Base64 writes parts as one text. Base64 encodes groups of three bytes, so leftover bytes at the
// end of one part are carried over to the next.
func (w *Writer) Base64(parts [][]byte) {
	var carry [3]byte
	held := 0
	for _, part := range parts {
		if held > 0 {
			n := copy(carry[held:], part)
			held += n
			part = part[n:]
			if held < len(carry) {
				continue
			}
			w.base64(carry[:])
		}
		whole := len(part) - len(part)%len(carry)
		w.base64(part[:whole])
		held = copy(carry[:], part[whole:])
	}
	w.base64(carry[:held])
}

func (w *Writer) base64(data []byte) {
	for len(data) > 0 {
		n := len(data)
		if w.Sink != nil {
			w.Room(4)
			n = min(n, w.Free()/4*3)
		}
		w.Buffer, data = base64.StdEncoding.AppendEncode(w.Buffer, data[:n]), data[n:]
	}
}

// MaxSize returns an upper bound on the bytes that any n bytes of data take in an event, without
// the event's framing.
func (e Encoding) MaxSize(n int) int {
	switch e {
	case JSON:
		return n
	case Base64:
		return base64.StdEncoding.EncodedLen(n)
	}
	return n*len(NextLine) + len(" ")
}

// Size is like MaxSize, but closer for text, because it counts the lines of data.
func (e Encoding) Size(data []byte) int {
	if e != Text {
		return e.MaxSize(len(data))
	}
	lineEnds := bytes.Count(data, []byte{'\n'}) + bytes.Count(data, []byte{'\r'})
	return len(data) + lineEnds*len(NextLine) + len(" ")
}
