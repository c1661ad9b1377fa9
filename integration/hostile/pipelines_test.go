package hostile

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestPipelinesThatAreNeverRead sends appends and reads no response. The server must stop reading
// such a connection instead of queueing its responses, and go on serving others.
func TestPipelinesThatAreNeverRead(t *testing.T) {
	harness.ParallelBusy(t)
	// Socket buffers hold much less than mostSent.
	const clients, mostSent, allowed = 8, 64 * mib, 200 * mib
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server := harness.Start(t, harness.Config{})
	client := wire.New(server.URL())
	create(ctx, t, client, "beside")
	before := memory(server)
	pipeline := strings.Repeat(posting("beside", 1)+"x", 100)
	var senders sync.WaitGroup
	for range clients {
		conn := say(t, server, "")
		senders.Go(func() {
			for range mostSent / len(pipeline) {
				// On a slow machine, the client only gives up sooner.
				_ = conn.SetWriteDeadline(time.Now().Add(drip))
				if _, err := io.WriteString(conn, pipeline); err != nil {
					return
				}
			}
			t.Errorf("the server took %d MiB from a client that does not read", mostSent/mib)
		})
	}
	appends(ctx, t, client, "beside", 20, 200)
	senders.Wait()
	appends(ctx, t, client, "beside", 20, 60<<10)
	if after := memory(server); after > before+allowed {
		t.Errorf("the process grew from %d to %d MiB", before/mib, after/mib)
	}
}

// TestPipelinesThatStallInABody stalls the second append on more connections than an event loop has
// large buffers. The first appends are answered, others are served, and only the bodies that are
// completed later are stored.
func TestPipelinesThatStallInABody(t *testing.T) {
	harness.Parallel(t)
	const clients, size = 300, 8 << 10
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	server := harness.Start(t, harness.Config{})
	client := wire.New(server.URL())
	create(ctx, t, client, "beside")
	create(ctx, t, client, "stalled")
	acknowledged := func(conn net.Conn) {
		t.Helper()
		_ = conn.SetReadDeadline(time.Now().Add(timeout))
		if response, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || response.StatusCode != http.StatusNoContent {
			t.Fatalf("%v, %v", response, err)
		}
	}
	stall := func() net.Conn {
		return say(t, server, posting("stalled", 1)+"a"+posting("stalled", size)+strings.Repeat("b", size-1))
	}
	var stalled []net.Conn
	for range clients {
		stalled = append(stalled, stall())
	}
	appends(ctx, t, client, "beside", 10, 200)
	appends(ctx, t, client, "beside", 10, 60<<10)
	for _, conn := range stalled {
		acknowledged(conn)
		conn.Close()
	}
	last := stall()
	acknowledged(last)
	_, _ = io.WriteString(last, "b")
	acknowledged(last)
	want := strings.Repeat("a", clients+1) + strings.Repeat("b", size)
	if reply, err := client.ReadAll(ctx, "stalled"); err != nil || string(reply.Body) != want {
		t.Errorf("the stream has %d bytes, want %d: %v", len(reply.Body), len(want), err)
	}
}
