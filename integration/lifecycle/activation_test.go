package lifecycle

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
)

// TestAnInheritedPortQueuesClients sends a request to a server that cannot have opened a port yet,
// and then checks that the port does not outlive the process.
func TestAnInheritedPortQueuesClients(t *testing.T) {
	harness.Parallel(t)
	server := harness.Launch(t, harness.Config{})
	address := strings.TrimPrefix(server.URL(), "http://")
	for _, status := range []int{http.StatusCreated, http.StatusOK} {
		server.Pause()
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "PUT /v1/stream/early HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		server.Resume()
		if response, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || response.StatusCode != status {
			t.Fatalf("got %v, %v; want %d", response, err, status)
		}
		server.Kill()
		if _, err := net.Dial("tcp", address); err == nil {
			t.Fatal("a dead server accepts connections")
		}
		server.Relaunch()
	}
}

// TestAnInheritedPortNeedsItsSetting passes a socket at an address that no setting names.
func TestAnInheritedPortNeedsItsSetting(t *testing.T) {
	harness.Parallel(t)
	args := []string{"--listen", harness.Address(t, "127.0.0.1")}
	server := harness.Launch(t, harness.Config{Args: args})
	awaitRefusal(t, server, "inherited socket", strings.TrimPrefix(server.URL(), "http://"))
}
