package lean

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"
	"time"

	"ursula/core/httpapi/pace"
)

// request parses the request lines and headers that arrive on a connection into http.Requests. Clients repeat most
// header lines from one request to the next. So if the n-th line equals the n-th line of the previous request, its
// parsed form is reused.
type request struct {
	template *http.Request // copied for each request; holds the connection's context
	current  http.Request  // passed to the handler
	header   http.Header
	url      url.URL
	target   target
	fields   []field // parsed header lines of this request, then any further lines of earlier, longer requests
}

// start initializes r for a new connection. All requests on the connection get the given context and remote address.
func (r *request) start(ctx context.Context, remote string) {
	template := http.Request{Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: remote}
	r.template = template.WithContext(ctx)
	r.header = make(http.Header)
}

// parse parses the request line and headers at the beginning of data. It returns their size in bytes, and the length of
// the body that follows. It returns errIncomplete if it needs more bytes, and errFallback if the request must go to
// net/http.
func (r *request) parse(data []byte) (size, length int, err error) {
	line, rest, err := cutLine(data)
	if err != nil {
		return 0, 0, err
	}
	if len(line) == 0 || string(line) != r.target.line {
		var ok bool
		if r.target, ok = parseTarget(line); !ok {
			r.target = target{}
			return 0, 0, errFallback
		}
	}
	r.reset()
	if rest, length, err = r.parseFields(rest); err != nil {
		return 0, 0, err
	}
	return len(data) - len(rest), length, nil
}

// reset reinitializes r.current from the parsed request line, with no headers.
func (r *request) reset() {
	clear(r.header)
	r.url = url.URL{Path: r.target.path, RawQuery: r.target.query}
	r.current = *r.template
	r.current.Method = r.target.method
	r.current.RequestURI = r.target.uri
	r.current.URL = &r.url
	r.current.Header = r.header
}

// parseFields parses header lines, up to the empty line that ends them. It returns the bytes after that line, and the
// value of Content-Length.
func (r *request) parseFields(head []byte) (rest []byte, size int, err error) {
	for i := 0; ; i++ {
		var line []byte
		if line, head, err = cutLine(head); err != nil {
			return head, 0, err
		}
		if len(line) == 0 {
			break
		}
		f := r.field(i, line)
		if f == nil || !r.add(f) {
			return head, 0, errFallback
		}
		if f.purpose == length {
			size = f.length
		}
	}
	if r.current.Host == "" {
		return head, 0, errFallback
	}
	return head, size, nil
}

// field parses the i-th header line, or reuses the previous request's result if the line is the same. It returns nil
// for a field that needs net/http.
func (r *request) field(i int, line []byte) *field {
	if i < len(r.fields) && string(line) == r.fields[i].line {
		return &r.fields[i]
	}
	f, ok := parseField(line)
	if !ok || i >= maxFields {
		return nil
	}
	if i == len(r.fields) {
		r.fields = append(r.fields, f)
	} else {
		r.fields[i] = f
	}
	return &r.fields[i]
}

// add adds a header field to the request. It returns false if the request already has a field of that name.
func (r *request) add(f *field) bool {
	if f.purpose == host {
		first := r.current.Host == ""
		r.current.Host = f.value[0]
		return first
	}
	before := len(r.header)
	r.header[f.name] = f.value[:]
	return len(r.header) > before
}

// body is a request's body. Read first returns the bytes that were received together with the headers, and then reads
// directly from the connection.
type body struct {
	input       *input
	left        int // bytes still to be read
	closed      bool
	err         error // error of the last read; all later reads return it
	deadline    pace.Deadline
	interrupted atomic.Bool
}

// open resets b to read the next request's body, which has n bytes. It returns the value for http.Request.Body.
func (b *body) open(in *input, n int) io.ReadCloser {
	b.input, b.left, b.closed, b.err = in, n, false, nil
	if n == 0 {
		return http.NoBody
	}
	b.deadline = pace.Deadline{}
	b.interrupted.Store(false)
	return b
}

// Read implements io.Reader. The call that returns the last bytes of the body also returns io.EOF.
func (b *body) Read(p []byte) (int, error) {
	switch {
	case b.closed:
		return 0, http.ErrBodyReadAfterClose
	case b.left == 0:
		return 0, io.EOF
	case b.err != nil:
		return 0, b.err
	case len(p) == 0:
		return 0, nil
	}
	n, err := b.receive(p[:min(len(p), b.left)])
	b.left -= n
	if err == nil && b.left == 0 {
		err = io.EOF
	}
	if err == io.EOF && b.left > 0 {
		err = io.ErrUnexpectedEOF
	}
	b.err = err
	return n, err
}

// receive reads body bytes from the input buffer. If that is empty, it reads from the connection, under the deadline
// that package pace sets for the body.
func (b *body) receive(p []byte) (int, error) {
	if n := b.input.read(p); n > 0 {
		return n, nil
	}
	if !b.deadline.Begun() {
		b.deadline = b.input.pacer.Begin(time.Now())
		b.input.setBodyDeadline(b.deadline.Time())
	}
	if b.interrupted.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	awaited := b.input.pacer.Await(b)
	n, err := b.input.conn.Read(p)
	b.input.pacer.Done(awaited)
	if b.deadline.Received(n) {
		b.input.setBodyDeadline(b.deadline.Time())
	}
	return n, err
}

// Interrupt makes a read in progress, and all later reads, fail as if the body had arrived too slowly. Another
// goroutine may call it while the handler runs.
func (b *body) Interrupt() {
	b.interrupted.Store(true)
	_ = b.input.conn.SetReadDeadline(time.Unix(1, 0))
}

// Client implements pace.Interrupter.
func (b *body) Client() string { return b.input.conn.Client() }

// isBroken reports whether a read failed before the body's end. The connection's next request cannot be read then.
func (b *body) isBroken() bool { return b.left > 0 && b.err != nil }

// Close makes later reads fail. The server discards the unread part of the body after it has sent the response.
func (b *body) Close() error {
	b.closed = true
	return nil
}

// drop reads and discards the rest of the body, so that the connection's next request can be read. It reports whether
// it succeeded.
func (b *body) drop(scratch []byte) bool {
	b.closed = false
	if b.left > 0 {
		b.deadline = pace.Begin(pace.Dropped(), time.Now())
		b.input.setBodyDeadline(b.deadline.Time())
	}
	for b.left > 0 {
		if _, err := b.Read(scratch); err != nil && err != io.EOF {
			return false
		}
	}
	b.closed = true
	return true
}
