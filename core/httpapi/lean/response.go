package lean

import (
	"net"
	"net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"
)

// unknown is the value of response.declared if the response has no Content-Length.
const unknown = -1

// response is the http.ResponseWriter of one request. It collects headers and body in pooled
// buffers, and sends them with one write when the handler returns. If the body outgrows its buffer
// (blockSize), it is instead sent as the handler writes it.
type response struct {
	conn   *conn
	header http.Header
	noBody bool  // the request was a HEAD
	upload *body // the request's body; nil on the loop, where it has arrived in full

	queued bool // written on the loop, so writes are queued in conn.output
	// followed is set if a later request of the connection has already been submitted, and needs
	// its response too.
	followed bool

	status   int    // 0 before WriteHeader
	head     []byte // the status line and headers encoded so far
	body     []byte // the body bytes that are buffered and not yet sent
	declared int64  // the handler's Content-Length, or unknown
	written  int64  // bytes of body that the handler wrote
	hasDate  bool   // the handler has set Date
	hasType  bool   // the handler has set Content-Type or Content-Encoding

	sent       bool // the status line and headers were written to the connection
	chunked    bool
	closeAfter bool // the connection is closed after this response
	err        error
}

func (w *response) start(x *exchange) {
	clear(w.header)
	if w.header == nil {
		w.header = make(http.Header)
	}
	*w = response{conn: x.conn, header: w.header, noBody: x.request.target.method == http.MethodHead, declared: unknown}
}

// Header returns the header fields of the response.
func (w *response) Header() http.Header { return w.header }

// WriteHeader sets the status and encodes the header. Later changes to the header have no effect.
func (w *response) WriteHeader(status int) {
	switch {
	case status < 100 || status > 999:
		panic("lean: invalid status " + strconv.Itoa(status))
	case status < 200: // 1xx responses are optional, so none is sent
		return
	case w.status != 0:
		w.conn.server.log.Warn("handler writes a second status", "first", w.status, "second", status)
		return
	}
	w.status = status
	w.encode()
}

// Write appends p to the response body. It returns http.ErrBodyNotAllowed if the status forbids a
// body, and http.ErrContentLength if p would exceed the declared length. Any other error comes from
// the connection.
func (w *response) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	switch {
	case len(p) == 0:
		return 0, w.err
	case !allowsBody(w.status):
		return 0, http.ErrBodyNotAllowed
	case w.declared != unknown && w.written+int64(len(p)) > w.declared:
		return 0, http.ErrContentLength
	}
	w.written += int64(len(p))
	if !w.collect(p) {
		w.send(p)
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(p), nil
}

// collect tries to add p to the buffered body, and reports whether it did. It fails if sending has
// already begun, or if p does not fit into the buffer.
func (w *response) collect(p []byte) bool {
	if w.sent || len(w.body)+len(p) > blockSize {
		return false
	}
	if w.body == nil {
		w.body = w.conn.server.blocks.Get(blockSize)
	}
	w.body = append(w.body, p...)
	return true
}

// FlushError sends what was written so far.
func (w *response) FlushError() error {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if !w.sent {
		w.send(nil)
	}
	return w.err
}

// SetReadDeadline always returns http.ErrNotSupported, because package pace decides the deadlines
// of request bodies. The method exists to save an allocation: without it, http.ResponseController
// would allocate an error for each call.
func (w *response) SetReadDeadline(time.Time) error { return http.ErrNotSupported }

// SetWriteDeadline sets a deadline for later writes. Independently of this deadline, a write also
// fails if the client reads too slowly (see package pace).
func (w *response) SetWriteDeadline(t time.Time) error { return w.conn.output.conn.SetWriteDeadline(t) }

// finish completes the response when the handler has returned. It reports whether another
// request may follow.
func (w *response) finish() bool {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	if !w.sent {
		w.sendWhole()
	} else if w.chunked {
		w.write([]byte(lastChunk))
	}
	if w.declared > w.written && !w.noBody && allowsBody(w.status) {
		// The body is shorter than declared, so the client would wait for the rest.
		w.closeAfter = true
	}
	return w.err == nil && !w.closeAfter
}

func allowsBody(status int) bool {
	return status != http.StatusNoContent && status != http.StatusNotModified
}

// encode writes the status line and the handler's headers to w.head. It omits Content-Length,
// Transfer-Encoding and Connection, which encodeRest adds.
func (w *response) encode() {
	w.head = w.conn.server.blocks.Get(blockSize)
	w.head = appendStatusLine(w.head, w.status)
	for name, values := range w.header {
		switch name {
		case "Content-Length":
			w.declare(values)
			continue
		case "Transfer-Encoding":
			continue
		case "Connection":
			w.closeAfter = w.closeAfter || !w.followed && slices.ContainsFunc(values, isClose)
			continue
		case "Date":
			w.hasDate = values != nil
		case "Content-Encoding":
			w.hasType = w.hasType || len(values) > 0 && values[0] != ""
		case "Content-Type":
			w.hasType = w.hasType || values != nil
			if w.status == http.StatusNotModified {
				continue
			}
		}
		w.head = appendField(w.head, name, values)
	}
}

func isClose(value string) bool { return strings.EqualFold(value, "close") }

func (w *response) declare(values []string) {
	if !allowsBody(w.status) || len(values) == 0 {
		return
	}
	n, err := strconv.ParseInt(values[0], 10, 64)
	if err != nil || n < 0 {
		w.conn.server.log.Warn("handler declares an invalid length", "length", values[0])
		return
	}
	w.declared = n
}

// encodeRest appends the remaining response headers to w.head, and the empty line that ends them.
// These are the headers that depend on the body or on the connection. p holds the body bytes that
// follow w.body, and is needed only to detect the content type.
func (w *response) encodeRest(p []byte) {
	switch {
	case w.declared != unknown:
		w.head = append(w.head, "Content-Length: "...)
		w.head = strconv.AppendInt(w.head, w.declared, 10)
		w.head = append(w.head, "\r\n"...)
	case w.chunked:
		w.head = append(w.head, "Transfer-Encoding: chunked\r\n"...)
	}
	w.sniff(p)
	if w.closeAfter {
		w.head = append(w.head, "Connection: close\r\n"...)
	}
	if !w.hasDate {
		w.head = append(w.head, w.conn.server.date.line()...)
	}
	w.head = append(w.head, "\r\n"...)
}

// sniff detects the content type from the first bytes of the body, and adds the Content-Type
// header. It does nothing if the handler has set Content-Type or Content-Encoding.
func (w *response) sniff(p []byte) {
	const enough = 512
	if w.hasType || w.written == 0 {
		return
	}
	sample := append(slices.Clip(w.body), p[:min(len(p), enough)]...)
	w.head = appendField(w.head, "Content-Type", []string{http.DetectContentType(sample)})
}

func appendStatusLine(b []byte, status int) []byte {
	b = append(b, "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(status), 10)
	b = append(b, ' ')
	if text := http.StatusText(status); text != "" {
		b = append(b, text...)
	} else {
		b = strconv.AppendInt(append(b, "status code "...), int64(status), 10)
	}
	return append(b, "\r\n"...)
}

// appendField appends one header line to b for each value. It appends nothing if the name is
// invalid. It replaces CR and LF in a value with spaces, so that a value cannot inject another
// header.
func appendField(b []byte, name string, values []string) []byte {
	if !httpguts.ValidHeaderFieldName(name) {
		return b
	}
	for _, value := range values {
		b = append(append(b, name...), ": "...)
		b = appendValue(b, value)
		b = append(b, "\r\n"...)
	}
	return b
}

func appendValue(b []byte, value string) []byte {
	if strings.IndexByte(value, '\r') >= 0 || strings.IndexByte(value, '\n') >= 0 {
		value = strings.NewReplacer("\r", " ", "\n", " ").Replace(value)
	}
	return append(b, textproto.TrimString(value)...)
}

// date caches the Date field of the current second for all connections. The zero value
// is ready.
type date struct{ current atomic.Pointer[second] }

type second struct {
	unix int64
	line string
}

// line returns the Date header line for the current second, including its CRLF.
func (d *date) line() string {
	now := time.Now()
	if s := d.current.Load(); s != nil && s.unix == now.Unix() {
		return s.line
	}
	s := &second{now.Unix(), "Date: " + now.UTC().Format(http.TimeFormat) + "\r\n"}
	d.current.Store(s)
	return s.line
}

const lastChunk = "0\r\n\r\n"

// sendWhole sends a response whose entire body is in the buffer w.body. It copies the body to the
// end of the encoded headers, because one small copy is cheaper than writing two buffers.
func (w *response) sendWhole() {
	if w.declared == unknown && allowsBody(w.status) && !(w.noBody && w.written == 0) {
		w.declared = w.written
	}
	w.finishHead(nil)
	if !w.noBody {
		w.head = append(w.head, w.body...)
	}
	w.write(w.head)
	w.release()
}

// send writes the buffered body (w.body) and then p to the connection. The first call for a
// response writes the status line and headers before them. After that call, Write sends its bytes
// at once instead of buffering them.
func (w *response) send(p []byte) {
	if w.sent {
		w.sendPart(p)
		return
	}
	w.chunked = w.declared == unknown && allowsBody(w.status) && !w.noBody
	w.finishHead(p)
	w.sent = true
	if w.noBody {
		w.write(w.head)
	} else {
		w.write(w.head, w.frame(w.body, p)...)
	}
	w.release()
}

func (w *response) sendPart(p []byte) {
	if !w.noBody {
		w.write(nil, w.frame(p)...)
	}
}

// frame returns the byte slices to write for a part of the body. With chunked transfer encoding, it
// adds a size line and a final CRLF, so that all parts together form one chunk. Otherwise it
// returns parts unchanged.
func (w *response) frame(parts ...[]byte) [][]byte {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	if !w.chunked || size == 0 {
		return parts
	}
	head := append(strconv.AppendInt(nil, int64(size), 16), "\r\n"...)
	return append(append([][]byte{head}, parts...), []byte("\r\n"))
}

// finishHead decides whether to close the connection after this response, and then completes the
// response headers. p holds the body bytes that follow w.body, which encodeRest may need to detect
// the content type.
func (w *response) finishHead(p []byte) {
	w.closeAfter = w.closeAfter || w.upload != nil && w.upload.isBroken() || w.conn.server.isDraining() && !w.followed
	w.encodeRest(p)
}

// write writes the given byte slices to the connection. It does nothing after an error, or after a
// response that has ended the connection.
func (w *response) write(head []byte, parts ...[]byte) {
	if w.err != nil || w.conn.closing {
		return
	}
	if w.queued {
		w.conn.output.queue(&w.conn.server.blocks, head)
		for _, part := range parts {
			w.conn.output.queue(&w.conn.server.blocks, part)
		}
		return
	}
	if len(parts) == 0 {
		_, w.err = w.conn.output.conn.Write(head)
		return
	}
	all := make(net.Buffers, 0, len(parts)+1)
	for _, part := range append([][]byte{head}, parts...) {
		if len(part) > 0 {
			all = append(all, part)
		}
	}
	_, w.err = all.WriteTo(w.conn.output.conn)
}

func (w *response) release() {
	w.conn.server.blocks.Put(w.head)
	w.conn.server.blocks.Put(w.body)
	w.head, w.body = nil, nil
}
