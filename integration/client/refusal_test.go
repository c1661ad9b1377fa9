package client

import (
	"bytes"
	"crypto/tls"
	"net/http"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestEarlyRefusalsBehindNginx sends bodies that the server refuses before it has read
// them. As nginx comes, it speaks HTTP/1.0 with the server and sends all of a body.
func TestEarlyRefusalsBehindNginx(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Args: []string{"--max-body", "1MiB"}})
	direct := wire.New(server.URL())
	if reply, err := direct.Create(t.Context(), "text", nil, wire.Type("text/plain")); err != nil || !reply.OK() {
		t.Fatalf("create: %v, %v", reply, err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	t.Cleanup(transport.CloseIdleConnections)
	client, root := &http.Client{Transport: transport}, front.DefaultNginx(t, server.URL())+wire.Root
	for _, row := range []struct {
		name, stream, contentType string
		size, status              int
	}{
		{"no such stream", "missing", "text/plain", 1 << 20, http.StatusNotFound},
		{"another content type", "text", "text/html", 1 << 20, http.StatusConflict},
		{"a body that is too large", "text", "text/plain", 32 << 20, http.StatusRequestEntityTooLarge},
	} {
		t.Run(row.name, func(t *testing.T) {
			for range testtier.Scale(8, 20) {
				response, err := client.Post(root+row.stream, row.contentType, bytes.NewReader(make([]byte, row.size)))
				if err != nil {
					t.Fatal(err)
				}
				response.Body.Close()
				if response.StatusCode != row.status {
					t.Fatalf("status %d, want %d", response.StatusCode, row.status)
				}
			}
		})
	}
}
