package relays

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"ursula/integration/lib/wire"
)

// headerStream is the stream whose GET gets the headers of addHeaders.
const headerStream = "headers"

// unlisted returns headers that no relay may return: those that name a fork's source, and some that
// a later release or a proxy might add.
func unlisted() []string {
	return []string{"Stream-Fork-Source", "Stream-Fork-Point", "Stream-Future", "Producer-Future", "If-Future", "X-Internal", "Set-Cookie"}
}

// addHeaders gives the GET of headerStream every header that the server exposes to pages, and the
// unlisted ones. Its ETag names those that a relay must return, so a header that the server gains
// fails the test until it is in the manual's lists or in unlisted.
func addHeaders(response *http.Response) error {
	if response.Request.Method != http.MethodGet || response.Request.URL.Path != wire.Root+headerStream {
		return nil
	}
	needed := []string{"Retry-After", "Content-Security-Policy", "X-Content-Type-Options", "X-Accel-Buffering"}
	for name := range strings.SplitSeq(response.Header.Get("Access-Control-Expose-Headers"), ", ") {
		if (strings.HasPrefix(name, "Stream-") || strings.HasPrefix(name, "Producer-")) && !slices.Contains(unlisted(), name) {
			needed = append(needed, name)
		}
	}
	for _, name := range slices.Concat(needed, unlisted()) {
		response.Header.Set(name, "1")
	}
	response.Header.Set("ETag", `"`+strings.Join(needed, ",")+`"`)
	return nil
}

func (r *relay) returnsListedHeaders(t *testing.T) {
	r.expect(t, 201, "PUT", headerStream, "")
	head := r.expect(t, 200, "GET", headerStream, "").Header
	needed := strings.Split(strings.Trim(head.Get("ETag"), `"`), ",")
	if !slices.Contains(needed, "Stream-Next-Offset") {
		t.Fatalf("the ETag lacks the server's exposed headers: %v", head)
	}
	for _, name := range append(needed, "Content-Type") {
		if head.Get(name) == "" {
			t.Errorf("%s does not pass", name)
		}
	}
	for _, name := range unlisted() {
		if head.Get(name) != "" {
			t.Errorf("%s passes", name)
		}
	}
}
