package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/feed"
	"ursula/core/httpapi/async"
	"ursula/core/store"
	"ursula/core/stream"
)

// noTails leaves live reads to others.
type noTails struct{}

func (noTails) Watch(stream.Name) (*feed.Watch, error) { return nil, store.ErrElsewhere }

// A server that only reads passes everything else on, with the body, and knows when nobody takes
// it.
func TestRequestsForAnotherServer(t *testing.T) {
	var failure error
	s := serve(t, func(o *Options) {
		writer := o.Writer
		if _, err := writer.Create(t.Context(), &stream.Command{Op: stream.OpCreate, Name: "v1/s", ContentType: "text/plain", Data: []byte("here"), Expiry: stream.Forever()}); err != nil {
			t.Fatal(err)
		}
		o.Writer, o.Tails = nil, noTails{}
		o.Elsewhere = func(w http.ResponseWriter, r *http.Request) error {
			if failure != nil {
				return failure
			}
			body, err := io.ReadAll(r.Body)
			_, _ = w.Write(append(body, " elsewhere"...))
			return err
		}
	})
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "s", "", "here"},
		{"GET", "s?live=long-poll&offset=-1", "", " elsewhere"},
		{"GET", "s?live=sse&offset=-1", "", " elsewhere"},
		{"GET", "__ds/jwks.json", "", " elsewhere"},
		{"POST", "s", "more", "more elsewhere"},
		{"PUT", "t", "new", "new elsewhere"},
		{"DELETE", "s", "", " elsewhere"},
	} {
		r := s.do(c.method, c.path, c.body, "Content-Type", "text/plain")
		if s.expect(r, 200); r.body != c.want {
			t.Errorf("%s %s: %q, want %q", c.method, c.path, r.body, c.want)
		}
	}
	post := httptest.NewRequest("POST", Root+"s", strings.NewReader("more"))
	post.Header.Set("Content-Type", "text/plain")
	if p := s.h.Async(nil).Prepare(http.Header{}, async.Request{HTTP: post, Body: []byte("more")}); p != nil {
		p.Respond(httptest.NewRecorder())
		t.Error("an event loop has taken an append that is for another server")
	}
	failure = store.ErrUnavailable
	s.expect(s.do("POST", "s", "more", "Content-Type", "text/plain"), 503, "Retry-After", "1")
	s.expect(s.do("GET", "s", ""), 200)
}
