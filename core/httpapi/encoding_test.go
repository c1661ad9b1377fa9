package httpapi

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"testing"
)

func compress(t *testing.T, text string) string {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// What was compressed for the way is stored as it was before.
func TestContentEncoding(t *testing.T) {
	s := serve(t, func(o *Options) { o.MaxBody = 1 << 20 })
	s.create("text", "text/plain", compress(t, "one "), "Content-Encoding", "gzip")
	long := strings.Repeat("two ", 100_000)
	s.expect(s.do("POST", "text", compress(t, long), "Content-Type", "text/plain", "Content-Encoding", "GZIP"), 204)
	s.expect(s.do("POST", "text", "three", "Content-Type", "text/plain", "Content-Encoding", "identity"), 204)
	if got := s.do("GET", "text?offset=-1", "").body; got != "one "+long+"three" {
		t.Errorf("%d bytes: %.20q...", len(got), got)
	}
	s.create("json", "application/json", "")
	s.expect(s.do("POST", "json", compress(t, `[{"a":1},2]`), "Content-Type", "application/json", "Content-Encoding", "x-gzip"), 204)
	if got := s.do("GET", "json?offset=-1", "").body; strings.ReplaceAll(got, "\n", "") != `[{"a":1},2]` {
		t.Errorf("JSON: %s", got)
	}
}

// What cannot be decoded changes nothing, and neither does a little that becomes much.
func TestRefusedContentEncodings(t *testing.T) {
	s := serve(t, func(o *Options) { o.MaxBody = 1 << 20 })
	s.create("s", "text/plain", "")
	whole := compress(t, "text")
	for name, row := range map[string]struct {
		coding, body string
		want         int
	}{
		"unknown":      {"br", "text", 415},
		"twice":        {"gzip, gzip", whole, 415},
		"no gzip":      {"gzip", "text", 400},
		"cut":          {"gzip", whole[:len(whole)-1], 400},
		"changed":      {"gzip", whole[:len(whole)-8] + "12345678", 400},
		"too much":     {"gzip", compress(t, strings.Repeat("x", 1<<20+1)), 413},
		"nothing left": {"gzip", compress(t, ""), 400},
	} {
		r := s.do("POST", "s", row.body, "Content-Type", "text/plain", "Content-Encoding", row.coding)
		if r.status != row.want {
			t.Errorf("%s: %d %s, want %d", name, r.status, r.body, row.want)
		}
		if accepted := r.header.Get("Accept-Encoding"); (accepted != "") != (row.want == 415) {
			t.Errorf("%s: Accept-Encoding %q", name, accepted)
		}
	}
	s.expect(s.do("HEAD", "s", ""), 200, hStreamNextOffset, offset(0))
}

// Control requests are read as appends are, and their handler finds them whole.
func TestControlBodies(t *testing.T) {
	got := make(chan string, 1)
	s := serve(t, func(o *Options) {
		o.Control = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			got <- string(body) + r.Header.Get("Content-Encoding")
		})
	})
	s.expect(s.do("PUT", "__ds/subscriptions/a", compress(t, "{}"), "Content-Encoding", "gzip"), 200)
	if body := <-got; body != "{}" {
		t.Errorf("the handler reads %q", body)
	}
	s.expect(s.do("PUT", "__ds/subscriptions/a", "{}", "Content-Encoding", "br"), 415)
	s.expect(s.do("PUT", "__ds/subscriptions/a", strings.Repeat("x", maxControl+1)), 413)
}
