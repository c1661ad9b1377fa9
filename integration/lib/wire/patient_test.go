package wire

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// TestRequestsAreRepeated refuses each request once, after it was carried out.
func TestRequestsAreRepeated(t *testing.T) {
	var seen []string
	there := true
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		seen = append(seen, r.Method+" "+string(body)+r.Header.Get("Producer-Id"))
		switch {
		case len(seen)%2 == 1:
			there = r.Method != http.MethodDelete
			w.WriteHeader(http.StatusServiceUnavailable)
		case !there:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer server.Close()
	c := NewPatient(server.URL)
	sent, err := http.NewRequestWithContext(t.Context(), http.MethodPatch, server.URL, strings.NewReader("body"))
	if err != nil {
		t.Fatal(err)
	}
	for name, ask := range map[string]func() (Reply, error){
		"append": func() (Reply, error) { return c.Append(t.Context(), "a", []byte("x")) },
		"delete": func() (Reply, error) { return c.Delete(t.Context(), "a") },
		"send":   func() (Reply, error) { return Send(sent) },
	} {
		if reply, err := ask(); err != nil || !reply.OK() {
			t.Errorf("%s: %v, %v", name, reply, err)
		}
	}
	for pair := range slices.Chunk(seen, 2) {
		if pair[0] != pair[1] {
			t.Errorf("%q was repeated as %q", pair[0], pair[1])
		}
	}
}
