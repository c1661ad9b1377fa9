package hostile

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestIdleConnectionsLeaveRoom opens more connections than the process may have
// files. The server keeps enough for its own files and serves the clients that work.
func TestIdleConnectionsLeaveRoom(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server := harness.Start(t, harness.Config{Binary: within(t, 400), Args: []string{"--segment-bytes", "4MiB"}})
	client := wire.New(server.URL())
	create(ctx, t, client, "beside")
	for range 500 {
		say(t, server, "")
	}
	appends(ctx, t, client, "beside", 30, 1<<20)
	if reply, err := wire.New(server.URL()).Head(ctx, "beside"); err != nil || !reply.OK() {
		t.Errorf("a new client: %v, %v", reply, err)
	}
	if !server.Ready(ctx) {
		t.Error("the admin port does not answer")
	}
	if !server.Alive() {
		t.Error("the server ended")
	}
}

// TestTheConnectionAboveTheLimit is refused with an answer when all others are in
// use, and gets the place of one that is not.
func TestTheConnectionAboveTheLimit(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	const limit = 20
	server := harness.Start(t, harness.Config{Args: []string{"--max-connections", "20"}})
	client := wire.New(server.URL())
	create(ctx, t, client, "followed")
	// This message is sent whole, and fits into no socket buffer.
	large := []byte(`["` + strings.Repeat("x", 20*mib) + `"]`)
	if reply, err := client.Create(ctx, "large", large, wire.Type("application/json")); err != nil || !reply.OK() {
		t.Fatalf("create: %v, %v", reply, err)
	}
	client.CloseIdleConnections()
	var readers []*wire.Tail
	for range limit * 7 / 10 {
		reader := follow(ctx, t, server, "followed")
		readers = append(readers, reader)
	}
	const request = "HEAD /v1/stream/followed HTTP/1.1\r\nHost: localhost\r\n\r\n"
	for range 3 * limit {
		served(ctx, t, func() (int, http.Header, error) {
			answer, err := http.ReadResponse(bufio.NewReader(say(t, server, request)), nil)
			if err != nil {
				return 0, nil, err
			}
			return answer.StatusCode, answer.Header, nil
		})
	}
	for range limit - len(readers) { // a response that is not taken keeps its connection, too
		c := say(t, server, "GET /v1/stream/large?offset=-1 HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	answer, err := http.ReadResponse(bufio.NewReader(say(t, server, request)), nil)
	if err != nil || answer.StatusCode != http.StatusServiceUnavailable || answer.Header.Get("Retry-After") == "" {
		t.Fatalf("above the limit: %v, %v", answer, err)
	}
	readers[0].Close()
	for ctx.Err() == nil { // the server has to notice that it left
		if reply, err := wire.New(server.URL()).Head(ctx, "followed"); err == nil && reply.OK() {
			return
		}
		time.Sleep(again)
	}
	t.Error("the place of a reader that left is taken by nobody")
}

// TestSlowBodiesLeaveConnections has more clients that do not send what they announce
// than there may be connections.
func TestSlowBodiesLeaveConnections(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server := harness.Start(t, harness.Config{Args: []string{"--max-connections", "100"}})
	client := wire.New(server.URL())
	create(ctx, t, client, "beside")
	for range 150 {
		say(t, server, posting("beside", 100)+"x")
		say(t, server, posting("beside", 100_000)+"x")
	}
	for range 20 {
		client := wire.New(server.URL())
		for range 2 {
			served(ctx, t, func() (int, http.Header, error) {
				reply, err := client.Append(ctx, "beside", make([]byte, 1000))
				return reply.Status, reply.Header, err
			})
		}
	}
}

// served sends a request until it succeeds. It may be refused before, and told to come
// again: at the limit of connections a new one waits for another to be idle, or to end.
func served(ctx context.Context, t *testing.T, send func() (int, http.Header, error)) {
	t.Helper()
	for {
		status, header, err := send()
		switch {
		case err == nil && status < 300:
			return
		case err != nil || !mayRepeat(status, header) || ctx.Err() != nil:
			t.Fatalf("status %d, %v, %v", status, err, ctx.Err())
		}
		time.Sleep(again)
	}
}

func follow(ctx context.Context, t *testing.T, server *harness.Server, name string) *wire.Tail {
	t.Helper()
	tail, err := wire.New(server.URL()).Follow(ctx, name, "-1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tail.Close)
	if _, err := tail.Next(); err != nil {
		t.Fatal(err)
	}
	return tail
}

// Clients must not get the descriptors that the tables of the stream index hold.
func TestIndexTablesLowerTheConnectionLimit(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server := harness.Start(t, harness.Config{Binary: within(t, 4096), Args: []string{"--groups", "8", "--cache-streams", "1"}})
	before := int(server.Metric("ursula_connections_limit"))
	client := wire.New(server.URL())
	for i := range 100 {
		create(ctx, t, client, fmt.Sprint("idle", i))
	}
	harness.Until(t, "the limit is lower by the number of tables", func() bool {
		tables, err := filepath.Glob(filepath.Join(server.Dir(), "index", "*.sst"))
		return err == nil && len(tables) >= 4 && int(server.Metric("ursula_connections_limit")) == before-len(tables)
	})
}
