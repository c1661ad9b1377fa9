package httpapi

import (
	"maps"
	"net/http"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/async"
	"ursula/core/httpapi/httpapitest"
)

// The harness checks the exposed headers of every response, and so does the test of the OpenAPI
// description in cmd/ursula/server, which reaches every route with each of its statuses.

func TestHeadersAreExposedOverBothVersionsOfHTTP(t *testing.T) {
	producer := []string{"Content-Type", "image/png", "Producer-Id", "p", "Producer-Epoch", "0", "Producer-Seq"}
	for version := 1; version <= 2; version++ {
		s := serveVersion(t, version, nil)
		for _, c := range []struct {
			method, path string
			headers      []string
		}{
			{"PUT", "s", []string{"Content-Type", "image/png", "Stream-TTL", "60"}},
			{"PUT", "t", []string{"Stream-Expires-At", "2040-01-01T00:00:00Z"}},
			{"HEAD", "s", nil}, {"HEAD", "t", nil}, {"GET", "s", nil}, {"GET", "none", nil},
			{"POST", "s", append(producer, "0")}, {"POST", "s", append(producer, "2")},
			{"POST", "s", []string{"Content-Type", "image/png", "Content-Encoding", "br"}},
			{"GET", "s?offset=-1&live=long-poll", nil},
			{"POST", "s", []string{"Stream-Closed", "true"}},
			{"GET", "s?offset=-1&live=sse", nil},
			{"GET", "s?offset=-1&live=sse", []string{"Accept-Encoding", "gzip"}},
			{"OPTIONS", "s", nil}, {"PATCH", "s", nil}, {"DELETE", "s", nil}, {"GET", "/", nil},
		} {
			body := ""
			if len(c.headers) >= 4 {
				body = "x"
			}
			if r := s.do(c.method, c.path, body, append(c.headers, "Origin", "https://app.example")...); r.header[hExposeHeaders] == nil {
				t.Errorf("HTTP/%d, %s %s: nothing is exposed", version, c.method, c.path)
			}
		}
	}
}

func TestHeadersOfRelease05StayReadable(t *testing.T) {
	const released = "Accept-Encoding Age Allow Content-Encoding Content-Type Date ETag Location Retry-After Vary WWW-Authenticate " +
		"Stream-TTL Stream-Expires-At Stream-Next-Offset Stream-Cursor Stream-Up-To-Date Stream-Closed Stream-Extensions " +
		"Stream-SSE-Data-Encoding Stream-Record-First Stream-Record-Start Stream-Record-Next Stream-Digest Stream-Digest-Start " +
		"Stream-Data-Content-Type Stream-Identity Stream-Created-At Stream-Compaction Stream-Compacted-Offset Link " +
		"Stream-Ignored-Headers Stream-Ignored-Parameters Stream-Retained-Offset Stream-Snapshot-Offset Stream-Snapshot-Digest " +
		"Producer-Epoch Producer-Seq Producer-Expected-Seq Producer-Received-Seq"
	s := serve(t, nil)
	s.create("s", "text/plain", "x")
	for _, r := range []reply{
		// A relay may have dropped Origin, and a cache may give the response to a page.
		s.do("GET", "s", ""),
		s.do("GET", "none", "", "Origin", "https://app.example"),
		s.do("POST", "s", "x", "Content-Type", "text/plain", "Origin", "https://app.example"),
	} {
		for name := range strings.FieldsSeq(released) {
			r.header.Set(name, "added by a proxy")
		}
		s.expect(r, r.status, hAllowOrigin, "*")
		if err := httpapitest.CheckExposed(r.header); err != nil {
			t.Error(err)
		}
	}
}

func TestWritersOutsideBrowsersGetNoCORSHeaders(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "")
	s.expect(s.do("POST", "s", "x", "Content-Type", "text/plain"), 204, hAllowOrigin, "", hExposeHeaders, "")
}

// A cache updates its copy with the headers of a 304, and gives the result to the script.
func TestRevalidatedPageStaysReadable(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", strings.Repeat("x", 10000))
	cached := s.do("GET", "s", "", "Accept-Encoding", "gzip")
	s.expect(cached, 200, "Content-Encoding", "gzip")
	fresh := s.do("GET", "s", "", "Accept-Encoding", "gzip", hIfNoneMatch, cached.header.Get("Etag"))
	s.expect(fresh, 304, "Content-Encoding", "")
	// These headers come from an edge, and from before a fold was dropped.
	for _, name := range []string{"Age", hCompaction, hCompactedOffset} {
		cached.header.Set(name, "1")
	}
	maps.Copy(cached.header, fresh.header)
	if err := httpapitest.CheckExposed(cached.header); err != nil {
		t.Error(err)
	}
}

// The other server may be of a later release, with headers that this one does not know.
func TestForwardedResponseKeepsItsExposedHeaders(t *testing.T) {
	s := serve(t, func(o *Options) {
		o.Elsewhere = func(w http.ResponseWriter, _ *http.Request) error {
			w.Header().Set("Stream-New", "1")
			w.Header().Set(hExposeHeaders, "Date, Stream-New")
			return nil
		}
	})
	s.expect(s.do("POST", "s", "x", "Origin", "https://app.example"), 200, hExposeHeaders, "Date, Stream-New")
}

// sentHeader is a sink that keeps the header.
type sentHeader struct{ sink }

func (*sentHeader) WriteHeader(int) {}

func TestEventLoopExposesHeaders(t *testing.T) {
	loop, w := New(Options{Access: access.AllowAll{}, Writer: instant{}}).Async(instant{}), &sentHeader{sink{http.Header{}}}
	r := newRequest("Content-Type", "text/plain", "Origin", "https://app.example")
	r.Method, r.ContentLength = http.MethodPost, 1
	responder := loop.Prepare(w.head, async.Request{HTTP: r, Body: []byte("x"), Completion: instant{}})
	loop.Submit()
	responder.Respond(w)
	if got := w.head.Get(hExposeHeaders); got != responseHeaders {
		t.Errorf("exposed: %q", got)
	}
}
