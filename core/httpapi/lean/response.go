package lean

import (
	"net/http"
	"strconv"
	"time"
)

// unknown is the declared length of a body without a Content-Length.
const unknown = -1

// response is the http.ResponseWriter of one request. It collects head and body in blocks
// and sends them with one write when the handler returns. A longer body is sent as the
// handler writes it.
type response struct {
	conn   *conn
	header http.Header
	noBody bool // the request was a HEAD

	status   int    // 0 before WriteHeader
	head     []byte // encoded so far
	body     []byte // collected so far
	declared int64  // the handler's Content-Length, or unknown
	written  int64  // bytes of body that the handler wrote
	dated    bool   // the handler has set Date
	typed    bool   // the handler has set Content-Type or Content-Encoding

	sent    bool // the head was written
	chunked bool
	last    bool // the connection is closed after this response
	err     error
}

// start prepares for a request.
func (w *response) start(method string) {
	clear(w.header)
	*w = response{conn: w.conn, header: w.header, noBody: method == http.MethodHead, declared: unknown}
}

// Header returns the header fields of the response.
func (w *response) Header() http.Header { return w.header }

// WriteHeader fixes status and header.
func (w *response) WriteHeader(status int) {
	switch {
	case status < 100 || status > 999:
		panic("lean: invalid status " + strconv.Itoa(status))
	case status < 200: // optional for servers
		return
	case w.status != 0:
		w.conn.server.log.Warn("handler writes a second status", "first", w.status, "second", status)
		return
	}
	w.status = status
	w.encode()
}

// Write adds to the body. Errors are http.ErrBodyNotAllowed, http.ErrContentLength, and
// those of the connection.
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

// collect keeps p if the response still fits into one write.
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

// SetReadDeadline is not supported: package pace sets the deadlines of bodies. Without this
// method http.ResponseController would allocate to find that out.
func (w *response) SetReadDeadline(time.Time) error { return http.ErrNotSupported }

// SetWriteDeadline bounds later writes, in addition to the bound of package pace.
func (w *response) SetWriteDeadline(t time.Time) error { return w.conn.out.SetWriteDeadline(t) }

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
		w.last = true // the client waits for the rest
	}
	return w.err == nil && !w.last && w.conn.dropBody()
}

// allowsBody reports whether a response with this status has a body.
func allowsBody(status int) bool {
	return status != http.StatusNoContent && status != http.StatusNotModified
}
