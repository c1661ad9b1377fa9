package httpapi

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"

	"ursula/core/base/buffer"
	"ursula/core/store"
	"ursula/core/stream"
)

const (
	// multipartBuffer is the largest size of a multipart response's write buffer. A small response
	// gets a smaller one.
	multipartBuffer = 64 << 10
	// multipartOverhead is the number of extra bytes in a write buffer for multipart boundaries and
	// part headers. It is enough for a response with a few parts.
	multipartOverhead = 1 << 10
	// partFraming is about the size of one part's boundary and header.
	partFraming = 72
)

// multipartWriter writes messages to a client, each as a part of a multipart response. After an
// error it writes nothing more.
//
// It writes the same bytes as mime/multipart, which formats a header and allocates for every part.
type multipartWriter struct {
	boundary string
	to       io.Writer
	zip      *compressingWriter // the same as to; nil if the response is not compressed
	client   writeDeadline
	buffers  *buffer.Pool
	out      []byte // bytes not yet written
	size     int    // the length at which out is written
	header   []byte // the delimiter and the header of the next part
	open     bool   // a part has begun and not ended
	asLines  bool   // JSON messages are the lines of one part
	held     []byte // the end of the JSON so far, if it may begin the separator after a message
	err      error
}

func newMultipartWriter(w http.ResponseWriter, r *http.Request, mem *reservation, buffers *buffer.Pool, size int, compress bool) *multipartWriter {
	to := newSender(w, r, mem)
	// The boundary is repeated for every message, so it is less than half as long as that of
	// mime/multipart.
	p := &multipartWriter{boundary: rand.Text(), to: &to, client: to.client, buffers: buffers, out: buffers.Get(size), size: size}
	if compress {
		p.zip = &compressingWriter{newCompressor(), &to}
		p.to = p.zip
	}
	return p
}

// describe sets the Content-Type of the following parts. more has further header lines, each with
// its line break.
func (p *multipartWriter) describe(contentType, more string) {
	p.header = []byte("\r\n--" + p.boundary + "\r\nContent-Type: " + safeContentType(contentType) + "\r\n" + more + "\r\n")
}

// describeLines makes the following JSON messages the lines of one part. A header of its own tells
// that part from a message of a stream whose content type is NDJSON.
func (p *multipartWriter) describeLines() {
	p.describe(typeLines, "Stream-Messages: lines\r\n")
	p.asLines = true
}

// beginFirst begins the first part, even if it stays empty. Its delimiter has no line break before
// it.
func (p *multipartWriter) beginFirst() {
	p.put(p.header[len("\r\n"):])
	p.open = true
}

// write adds bytes to the current part of the multipart response. If no part is open, it begins a
// new one.
func (p *multipartWriter) write(data []byte) {
	if !p.open && len(data) > 0 {
		p.put(p.header)
		p.open = true
	}
	p.put(data)
}

// end ends the current part.
func (p *multipartWriter) end() { p.open = false }

// put sends data through the buffer. It does not copy what would overflow an empty buffer.
func (p *multipartWriter) put(data []byte) {
	for len(data) > p.size-len(p.out) {
		if len(p.out) == 0 {
			p.send(data)
			return
		}
		room := p.size - len(p.out)
		p.send(append(p.out, data[:room]...))
		p.out, data = p.out[:0], data[room:]
	}
	p.out = append(p.out, data...)
}

func (p *multipartWriter) send(data []byte) {
	if p.err == nil {
		_, p.err = p.to.Write(data)
	}
}

// close ends the response. Nothing may be written after it.
func (p *multipartWriter) close() error {
	p.put([]byte("\r\n--" + p.boundary + "--\r\n"))
	p.send(p.out)
	if p.err == nil && p.zip != nil {
		p.err = p.zip.Close()
	}
	if p.err == nil { // after a failed write, HTTP/2 may still read the buffer
		p.buffers.Put(p.out)
	}
	return p.err
}

// binary writes one store.Piece of a non-JSON stream to the multipart response. Each record becomes
// one part of the response. at is the stream position where the piece starts, and piece.Ends has
// the positions where records end.
func (p *multipartWriter) binary(piece *store.Piece, at uint64) {
	ends := piece.Ends
	for _, part := range piece.Parts {
		for len(part) > 0 {
			size := uint64(len(part))
			ended := len(ends) > 0 && ends[0] <= at+size
			if ended {
				size, ends = ends[0]-at, ends[1:]
			}
			p.write(part[:size])
			part, at = part[size:], at+size
			if ended {
				p.end()
			}
		}
	}
}

// json writes stored JSON to the multipart response. Each message becomes one part of the response,
// or one line of a part, without its separator.
func (p *multipartWriter) json(stored [][]byte) {
	lineFeed := []byte{'\n'}
	for _, part := range stored {
		for len(part) > 0 {
			line, rest, ended := bytes.Cut(part, lineFeed)
			if len(p.held) > 0 && len(line) < stream.SeparatorBytes {
				line = append(p.held, line...)
			} else {
				p.write(p.held)
			}
			message := withoutSeparator(line)
			p.write(message)
			p.held = p.held[:0]
			switch {
			case !ended:
				p.held = append(p.held, line[len(message):]...)
			case p.asLines:
				p.put(lineFeed)
			default:
				p.end()
			}
			part = rest
		}
	}
}
