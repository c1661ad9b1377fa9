package hostile

import (
	"bufio"
	"bytes"
	"context"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestReadersThatDoNotRead asks a hundred times for a message of 30 MiB that lies on the
// disk, and takes none of it. The server holds a part of each answer, not all of it, and
// others read as if nothing was.
func TestReadersThatDoNotRead(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	const readers, allowed = 100, 400 * mib
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server := harness.Start(t, harness.Config{Args: []string{"--hot-bytes", "70MiB"}})
	client := wire.New(server.URL())
	message := []byte(`["` + strings.Repeat("x", 30*mib) + `"]`)
	if reply, err := client.Create(ctx, "large", message, wire.Type("application/json")); err != nil || !reply.OK() {
		t.Fatalf("create: %v, %v", reply, err)
	}
	create(ctx, t, client, "beside")
	appends(ctx, t, client, "beside", 80, mib) // the message leaves memory
	for name, ask := range map[string]func(*testing.T, *harness.Server, string){
		"catch-up":          func(t *testing.T, s *harness.Server, path string) { askOverTCP(t, s, path) },
		"long-poll":         func(t *testing.T, s *harness.Server, path string) { askOverTCP(t, s, path+"?offset=-1&live=long-poll") },
		"events":            func(t *testing.T, s *harness.Server, path string) { askOverTCP(t, s, path+"?offset=-1&live=sse") },
		"catch-up, HTTP/2":  askOverHTTP2(t, ""),
		"events, HTTP/2":    askOverHTTP2(t, "?offset=-1&live=sse"),
		"long-poll, HTTP/2": askOverHTTP2(t, "?offset=-1&live=long-poll"),
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			before := memory(server)
			for range readers {
				ask(t, server, "/v1/stream/large")
			}
			for range 3 {
				if reply, err := client.Read(ctx, "large", "-1"); err != nil || !bytes.Equal(reply.Body, message) {
					t.Errorf("another client reads %d bytes, %v", len(reply.Body), err)
				}
			}
			appends(ctx, t, client, "beside", 20, 200)
			if after := memory(server); after > before+allowed {
				t.Errorf("the process grew from %d to %d MiB", before/mib, after/mib)
			}
		})
	}
}

// askOverTCP reads the first line of an answer, and nothing more.
func askOverTCP(t *testing.T, server *harness.Server, target string) {
	t.Helper()
	conn := say(t, server, "GET "+target+" HTTP/1.1\r\nHost: localhost\r\n\r\n")
	line, err := bufio.NewReaderSize(conn, 16).ReadString('\n')
	if err != nil || !strings.Contains(line, " 200 ") {
		t.Fatalf("%q, %v", line, err)
	}
}

// askOverHTTP2 asks on streams of one connection.
func askOverHTTP2(t *testing.T, query string) func(*testing.T, *harness.Server, string) {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(transport.CloseIdleConnections)
	return func(t *testing.T, server *harness.Server, path string) {
		t.Helper()
		answer, err := (&http.Client{Transport: transport}).Get(server.URL() + path + query)
		if err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%v, %v", answer, err)
		}
		t.Cleanup(func() { answer.Body.Close() })
	}
}

// memory returns the resident memory of the server's process.
func memory(server *harness.Server) int { return int(server.Metric("process_resident_memory_bytes")) }
