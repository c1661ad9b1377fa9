// Package hostile proves that what one client does neither ends the server nor
// keeps others from their work: connections that are idle, silent or too many,
// bodies that are slow or never come, requests that announce what they do not send.
//
// It owns the misbehaving clients. They speak TCP, because no HTTP library does
// what they do.
package hostile

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

const _ = testtier.Processes

// timeout ends a test that hangs.
const timeout = 120 * time.Second

func TestMain(m *testing.M) { harness.Main(m) }

// within returns the path of a program that runs the server with so many file
// descriptors.
func within(t testing.TB, descriptors int) string {
	t.Helper()
	script := fmt.Appendf(nil, "#!/bin/sh\nulimit -n %d\nexec '%s' \"$@\"\n", descriptors, os.Getenv(harness.BinaryVar))
	return harness.WriteProgram(t, "limited", script)
}

// say opens a connection and sends text, to which no answer is awaited. The
// connection stays open until the test ends.
func say(t *testing.T, server *harness.Server, text string) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(server.URL(), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	return conn.(*net.TCPConn)
}

func create(ctx context.Context, t *testing.T, client *wire.Client, name string) {
	t.Helper()
	if reply, err := client.Create(ctx, name, nil); err != nil || reply.Status != http.StatusCreated {
		t.Fatalf("create: %v, %v", reply, err)
	}
}

// appends demands that each of some appends succeeds.
func appends(ctx context.Context, t *testing.T, client *wire.Client, name string, count, size int) {
	t.Helper()
	for n := range count {
		reply, err := client.Append(ctx, name, make([]byte, size))
		if err != nil || reply.Status != http.StatusNoContent {
			t.Fatalf("append %d of %d bytes: %v, %v", n, size, reply, err)
		}
	}
}
