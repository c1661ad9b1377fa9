package cdn

import (
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestProxiesPassCompressedEventsAtOnce appends each message only after the reader has the one
// before. A proxy that held one back would keep the test waiting.
func TestProxiesPassCompressedEventsAtOnce(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Args: []string{"--compress-sse"}})
	for _, proxy := range examples() {
		t.Run(proxy.name, func(t *testing.T) {
			root := proxy.start(t, harness.Address(t, "127.0.0.1"), front.Single(server))
			for _, http2 := range []bool{false, true} {
				v, path := newVisitor(t, http2), fmt.Sprint(wire.Root, proxy.name, http2)
				v.expect(http.StatusCreated, http.MethodPut, server.URL()+path, "[]")
				events := v.compressedEvents(root + path + "?offset=-1&live=sse")
				for i, size := range []int{1, 1, 5000, 1, 1} {
					message := fmt.Sprintf(`"%s"`, strings.Repeat(fmt.Sprint(i), size))
					v.expect(http.StatusNoContent, http.MethodPost, server.URL()+path, message)
					for line := ""; line != "data:["+message+"]\n"; {
						var err error
						if line, err = events.ReadString('\n'); err != nil {
							t.Fatalf("message %d: %v", i, err)
						}
					}
				}
				v.expect(http.StatusNoContent, http.MethodPost, server.URL()+path, "", wire.Closing())
				if rest, err := io.ReadAll(events); err != nil || !strings.Contains(string(rest), "streamClosed") {
					t.Errorf("the end: %q, %v", rest, err)
				}
			}
		})
	}
}

// compressedEvents starts a live read as a browser does.
func (v visitor) compressedEvents(url string) *bufio.Reader {
	v.t.Helper()
	response, err := v.transport.RoundTrip(v.request(http.MethodGet, url, "",
		wire.Field{Name: "User-Agent", Value: "Mozilla/5.0"}, wire.Field{Name: "Accept-Encoding", Value: "gzip, deflate, br, zstd"}))
	if err != nil {
		v.t.Fatal(err)
	}
	v.t.Cleanup(func() { response.Body.Close() })
	text, err := gzip.NewReader(response.Body)
	if err != nil || response.Header.Get("Content-Encoding") != "gzip" {
		v.t.Fatalf("%s, %v: %v", response.Status, response.Header, err)
	}
	return bufio.NewReader(text)
}
