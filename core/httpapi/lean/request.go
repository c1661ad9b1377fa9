package lean

import (
	"context"
	"net/http"
	"net/url"
)

// request parses request lines and headers into http.Requests. Clients repeat most header lines
// from one request to the next. So if the n-th line equals the n-th line of the previous request,
// its parsed form is reused.
type request struct {
	ctx     context.Context
	remote  string
	current http.Request // passed to the handler
	header  http.Header
	url     url.URL
	target  target
	// fields holds the parsed header lines of this request, then any further lines of earlier,
	// longer requests.
	fields []field
}

// start sets the context and the remote address of the requests that are parsed from now on.
func (r *request) start(ctx context.Context, remote string) { r.ctx, r.remote = ctx, remote }

// parse parses the request line and headers at the beginning of data. It returns their size in
// bytes, and the length of the body that follows. It returns errIncomplete if it needs more bytes,
// and errFallback if the request must go to net/http.
func (r *request) parse(data []byte) (size, length int, err error) {
	size, length, err = r.parseHead(data[:min(len(data), maxHead)])
	if err == errIncomplete && len(data) >= maxHead {
		err = errFallback
	}
	return size, length, err
}

func (r *request) parseHead(data []byte) (size, length int, err error) {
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
	if r.header == nil {
		r.header = make(http.Header)
	}
	r.url = url.URL{Path: r.target.path, RawQuery: r.target.query}
	fresh := http.Request{
		Method:     r.target.method,
		URL:        &r.url,
		RequestURI: r.target.uri,
		Header:     r.header,
		Proto:      "HTTP/1.1",
		ProtoMajor: 1,
		ProtoMinor: 1,
		RemoteAddr: r.remote,
	}
	r.current = *fresh.WithContext(r.ctx) // inlined, so it does not allocate
}

// parseFields parses header lines, up to the empty line that ends them. It returns the bytes after
// that line, and the value of Content-Length.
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

// field parses the i-th header line, or reuses the previous request's result if the line is the
// same. It returns nil for a field that needs net/http.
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

// add adds a header field to the request. It returns false if the request already has a field of
// that name.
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
