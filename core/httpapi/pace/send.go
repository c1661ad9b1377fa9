package pace

import (
	"errors"
	"net"
	"net/http"
	"os"
	"time"
)

// A client must read leastTaken bytes of a response in each sendWait.
const (
	leastTaken = 1 << 10
	sendWait   = 30 * time.Second
)

// Send writes parts to a connection and returns the number of bytes written. It returns
// os.ErrDeadlineExceeded if the client reads too slowly, or if another goroutine sets a
// write deadline in the past. It consumes parts and replaces the connection's write
// deadline.
func Send(conn net.Conn, parts net.Buffers) (written int64, err error) {
	defer func() { _ = conn.SetWriteDeadline(time.Time{}) }()
	for {
		deadline := time.Now().Add(sendWait)
		if err := conn.SetWriteDeadline(deadline); err != nil {
			return written, err
		}
		taken, err := parts.WriteTo(conn)
		written += taken
		if taken < leastTaken || !errors.Is(err, os.ErrDeadlineExceeded) || time.Now().Before(deadline) {
			return written, err
		}
	}
}

// response is a response over HTTP/2. Each one has its own flow control, so a client
// may read from the connection and nothing of this response.
type response struct {
	http.ResponseWriter
	stream *http.ResponseController
}

func newResponse(w http.ResponseWriter) *response {
	return &response{ResponseWriter: w, stream: http.NewResponseController(w)}
}

// sentAtOnce is the number of bytes that have one deadline.
const sentAtOnce = 16 << 10

// Write implements http.ResponseWriter. The deadline also covers the bytes that it
// leaves in the server's buffer.
func (r *response) Write(p []byte) (n int, err error) {
	for {
		_ = r.stream.SetWriteDeadline(time.Now().Add(sendWait))
		some, err := r.ResponseWriter.Write(p[n:min(len(p), n+sentAtOnce)])
		if n += some; err != nil || n == len(p) {
			return n, err
		}
	}
}

// FlushError sends all written bytes and lifts the deadline, because the handler may
// take any time before it writes again.
func (r *response) FlushError() error {
	err := r.stream.Flush()
	_ = r.stream.SetWriteDeadline(time.Time{})
	return err
}

// Unwrap is for http.ResponseController.
func (r *response) Unwrap() http.ResponseWriter { return r.ResponseWriter }
