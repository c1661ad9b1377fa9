package httpapi

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzip"

	"ursula/core/store"
	"ursula/core/stream"
)

// minCompressed is the size above which a page or a bootstrap is worth compressing.
const minCompressed = 1 << 10

// isCompressible reports whether the page would be compressed for a client that accepts gzip. If
// so, the response varies by Accept-Encoding.
func (p *pageWriter) isCompressible(page *store.Page) bool {
	return !p.uncompressed && page.Len() > minCompressed && stream.IsText(page.Info.ContentType)
}

func (p *pageWriter) compresses(r *http.Request, page *store.Page) bool {
	return p.isCompressible(page) && takesGzip(r)
}

// takesGzip reports whether the response to r may be compressed. Responses over HTTP/1.0 never are.
// The length of a compressed body may not be known in advance, and HTTP/1.0 has no chunked
// encoding. So the client could not tell the end of the body from a broken connection.
func takesGzip(r *http.Request) bool {
	return r.ProtoAtLeast(1, 1) && acceptsGzip(r.Header["Accept-Encoding"])
}

// acceptsGzip reports whether Accept-Encoding allows gzip, with a weight (q value) at least as high
// as that of "identity", the uncompressed encoding.
func acceptsGzip(lines []string) bool {
	weights := weightsOf(lines)
	gzip, known := weights["gzip"]
	if !known {
		gzip = weights["*"]
	}
	return gzip > 0 && gzip >= weights["identity"]
}

// weightsOf parses a header that lists weighted items, such as Accept or Accept-Encoding. It maps
// each item's name, in lower case, to its weight (q value).
func weightsOf(lines []string) map[string]float64 {
	weights := map[string]float64{}
	for _, line := range lines {
		for item := range strings.SplitSeq(line, ",") {
			name, parameters, _ := strings.Cut(item, ";")
			weights[strings.ToLower(strings.TrimSpace(name))] = weight(parameters)
		}
	}
	return weights
}

// weight returns the q value of one item in a header such as Accept-Encoding, given the text after
// the item's semicolon. It returns 1 if there is no q value, and 0 if the value is malformed.
func weight(parameters string) float64 {
	name, value, given := strings.Cut(parameters, "=")
	if !given || !strings.EqualFold(strings.TrimSpace(name), "q") {
		return 1
	}
	q, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
	if err != nil || !(q >= 0 && q <= 1) {
		return 0
	}
	return q
}

// compressor gzips a response body, one store.Piece at a time. An ordinary gzip writer keeps a
// window of earlier data for as long as the response lasts. compressor compresses each piece
// independently and keeps no window, so a slow client ties up only the memory of one piece.
type compressor struct {
	zip *gzip.Writer
	out bytes.Buffer
}

func newCompressor() *compressor {
	c := &compressor{}
	// NewWriterLevel fails only for an invalid level.
	c.zip, _ = gzip.NewWriterLevel(&c.out, gzip.StatelessCompression)
	return c
}

// gzipOverhead is about the most that gzip adds to a piece that it cannot compress.
const gzipOverhead = 128

// joined returns the bytes of parts in one slice. It copies them only if there are several parts.
func joined(parts [][]byte) []byte {
	if len(parts) == 1 {
		return parts[0]
	}
	return bytes.Join(parts, nil)
}

// add compresses the next piece of the body, given as parts. If last is true, it also ends the gzip
// data. The result is valid until the next call.
func (c *compressor) add(parts [][]byte, last bool) [][]byte {
	text := joined(parts)
	c.out = *bytes.NewBuffer(emptied(c.out.Bytes(), len(text)+gzipOverhead))
	_, _ = c.zip.Write(text) // a Buffer never fails
	if last {
		_ = c.zip.Close()
	}
	return [][]byte{c.out.Bytes()}
}

// compressingWriter compresses each write in pieces of at most multipartBuffer bytes.
type compressingWriter struct {
	*compressor
	to io.Writer
}

func (c *compressingWriter) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, multipartBuffer) {
		if _, err := c.to.Write(c.add([][]byte{piece}, false)[0]); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Close ends the gzip data.
func (c *compressingWriter) Close() error {
	_, err := c.to.Write(c.add(nil, true)[0])
	return err
}
