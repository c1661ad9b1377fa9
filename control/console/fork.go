package console

import (
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
)

// forkFacts shows the source and the fork point, if the response to the stream's HEAD has them.
func (c *Console) forkFacts(r *http.Request, d *streamInfo, head http.Header) g.Node {
	path, err := url.Parse(head.Get("Stream-Fork-Source"))
	if err != nil || path.Path == "" {
		return nil
	}
	source, err := httpapi.StreamOf(path)
	if err != nil {
		return nil
	}
	bucket, name, _ := strings.Cut(string(source), "/")
	at := head.Get("Stream-Fork-Point")
	point := "after " + size(d.position(at))
	if d.numbered {
		lookUp(r, 1, func(r *http.Request, _ int) {
			if n := c.messageAt(r, d.path, at); n != "" {
				point = "before message " + n
			}
		})
	}
	return g.Group{
		fact("Fork of", h.A(h.ID("source"), h.Href(streamLink(bucket, name)), g.El("bdi", plain(name))),
			g.If(bucket != d.bucket, plain(" in bucket "+bucket))),
		fact("Forked", plain(point+" "), h.Span(h.Class("muted"), plain("at offset "+at))),
	}
}

// messageAt returns the number of the message that begins at an offset, or "" if that is unknown,
// as after a trim. The only request that translates in this direction is a live read by number that
// resumes at the offset.
func (c *Console) messageAt(r *http.Request, path, offset string) (number string) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	w := &firstNumber{header: make(http.Header), stop: cancel}
	defer func() {
		// A handler may abort a response whose reader has left.
		if failure := recover(); failure != nil && failure != http.ErrAbortHandler {
			panic(failure)
		}
		number = w.number
	}()
	query := url.Values{"record": {"now"}, "record_view": {"envelope"}, "live": {"sse"}}
	c.Streams.ServeHTTP(w, request(access.Subsequent(r.WithContext(ctx)), http.MethodGet, path, query, http.Header{"Last-Event-Id": {offset}}))
	return ""
}

// firstNumber receives a live read of envelopes, and stops it at the first number: that of a
// message, or at the tail that of a control event. Either comes before any text of a user.
type firstNumber struct {
	answer
	stop   func()
	number string
}

// numberWithin is how many bytes of the response are searched.
const numberWithin = 1024

// Write implements http.ResponseWriter.
func (w *firstNumber) Write(p []byte) (int, error) {
	w.body.Write(p[:min(len(p), numberWithin-w.body.Len())])
	if found := regexp.MustCompile(`"(?:record|streamNextRecord)":(\d+)\D`).FindSubmatch(w.body.Bytes()); found != nil {
		w.number = string(found[1])
	}
	if w.number != "" || w.body.Len() == numberWithin {
		w.stop()
	}
	return len(p), nil
}

// Flush implements http.Flusher, which a live read needs.
func (*firstNumber) Flush() {}
