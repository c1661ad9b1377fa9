package check

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// headers names a set of request headers.
type headers string

const (
	plain   headers = "plain"
	browser headers = "browser" // headers of a page on the front's own origin
)

var errEnded = errors.New("the SSE response has ended early")

// transport sends the requests of one step, and reports the faults that the client would tolerate.
type transport struct {
	step
	pooled *http.Transport
	// fresh is used for reads, which net/http silently repeats if a reused connection breaks.
	fresh     *http.Transport
	connected bool // an SSE response has begun
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	live := r.URL.Query().Get("live")
	if live == "sse" && t.connected {
		return nil, errEnded
	}
	r = r.Clone(r.Context())
	r.Header.Set("Accept-Encoding", "identity")
	if t.as == browser {
		r.Header.Set("Accept-Encoding", "gzip")
		r.Header.Set("User-Agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36")
		r.Header.Set("Accept-Language", "en-US,en;q=0.9")
		r.Header.Set("Sec-Fetch-Dest", "empty")
		r.Header.Set("Sec-Fetch-Mode", "cors")
		r.Header.Set("Sec-Fetch-Site", "same-origin")
	}
	if t.edit != nil {
		if err := t.edit(r); err != nil {
			return nil, err
		}
	}
	via := t.pooled
	if r.Method == http.MethodGet {
		via = t.fresh
	}
	resp, err := via.RoundTrip(r)
	if err != nil || r.Method != http.MethodGet || resp.StatusCode/100 != 2 {
		return resp, err
	}
	t.connected = live == "sse"
	if err := t.inspect(resp, live); err != nil {
		resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// inspect checks the response to a read, and replaces its body with the decoded one.
func (t *transport) inspect(resp *http.Response, live string) error {
	switch h := resp.Header; {
	case live == "long-poll" && h.Get("Stream-Cursor") == "":
		return &fault{droppedHeaders, "the response has no Stream-Cursor"}
	case resp.StatusCode == http.StatusNoContent:
		return nil
	case t.atTail && reusable(h):
		return &fault{cacheableTail, "the tail has a max-age, so browsers will miss later appends"}
	case t.anyType:
	case live == "" && h.Get("Stream-Next-Offset") == resp.Request.URL.Query().Get("offset") && h.Get("Stream-Up-To-Date") == "":
		return &fault{droppedHeaders, "the response has no Stream-Up-To-Date"}
	case live != "sse" && !strings.HasPrefix(h.Get("Content-Type"), contentType):
		return &fault{droppedHeaders, "the response does not have the stream's Content-Type"}
	}
	var body io.Reader = resp.Body
	switch coding := strings.ToLower(strings.Join(resp.Header.Values("Content-Encoding"), ",")); {
	case coding == "gzip" && t.as == browser:
		decoded, err := gzip.NewReader(body)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return gzip.ErrHeader // the body is shorter than a header
		}
		if err != nil {
			return err
		}
		body = decoded
	case coding != "" && coding != "identity":
		return &fault{wrongEncoding, "the response has a Content-Encoding that the request did not accept"}
	}
	peeked := bufio.NewReader(body)
	magic, err := peeked.Peek(2)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if string(magic) == "\x1f\x8b" {
		return &fault{wrongEncoding, "the body is gzip, which Content-Encoding does not declare"}
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{peeked, resp.Body}
	return nil
}

// reusable reports whether max-age lets a browser use a response again without a request.
func reusable(h http.Header) bool {
	seconds := 0
	for directive := range strings.SplitSeq(strings.ToLower(strings.Join(h.Values("Cache-Control"), ",")), ",") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(directive), "="); {
		case name == "no-store", name == "no-cache" && value == "":
			return false
		case name == "max-age":
			age, _ := strconv.Atoi(strings.Trim(value, `"`)) // an invalid age means stale
			seconds = max(seconds, age)
		}
	}
	return seconds > 0
}

func isBadGzip(err error) bool {
	_, corrupt := errors.AsType[flate.CorruptInputError](err)
	return corrupt || errors.Is(err, gzip.ErrHeader) || errors.Is(err, gzip.ErrChecksum)
}
