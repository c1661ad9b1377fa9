package natsd

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// logBuffer collects the lines of a logger.
type logBuffer struct {
	mu    sync.Mutex
	lines bytes.Buffer
}

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lines.Write(line)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lines.String()
}

// loggedNode returns a node that has only what its server needs.
func loggedNode(level slog.Level) (*Node, *logBuffer) {
	var lines logBuffer
	log := slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: level}))
	return &Node{opts: Options{Cluster: "c0", Logger: log}, secret: newSecret(), allowed: newAllowList()}, &lines
}

// NATS reports a client port that it cannot open as fatal, leaves exiting to the logger, and
// otherwise carries on: it opens the route port, serves clients in the process, reloads its options
// and shuts down. None of that is documented.
func TestServerRunsWithoutItsClientPort(t *testing.T) {
	n, lines := loggedNode(slog.LevelDebug)
	if err := n.startServer(n.serverOptions(nil)); err != nil {
		t.Fatal(err)
	}
	defer n.server.WaitForShutdown()
	defer n.server.Shutdown()
	if got := lines.String(); !strings.Contains(got, "Error listening on port: 127.0.0.1:65536") || strings.Contains(got, "level=ERROR") {
		t.Errorf("want the failure of the client port at debug level, got:\n%s", got)
	}
	if clients, routes := n.server.Addr(), n.server.ClusterAddr(); clients != nil || routes == nil {
		t.Errorf("the server listens for clients on %v and for routes on %v", clients, routes)
	}
	conn, err := nats.Connect("", nats.InProcessServer(n.server), nats.Token(n.secret), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := n.reload(nil); err != nil {
		t.Fatal(err)
	}
	if err := conn.Flush(); err != nil {
		t.Errorf("the client after a reload: %v", err)
	}
}

// A client's rights come from an authenticator of ours, and a reload of the options neither drops
// nor widens them.
func TestReloadKeepsTheRightsOfAnEdge(t *testing.T) {
	n, _ := loggedNode(slog.LevelInfo)
	if err := n.startServer(n.serverOptions(nil)); err != nil {
		t.Fatal(err)
	}
	defer n.server.Shutdown()
	edge, err := nats.Connect("", nats.InProcessServer(n.server), nats.NoReconnect(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		t.Fatal(err)
	}
	defer edge.Close()
	if err := n.reload(nil); err != nil {
		t.Fatal(err)
	}
	if err := edge.Publish(subjectOf("v1/s"), nil); err != nil {
		t.Fatal(err)
	}
	if err := edge.Flush(); err != nil {
		t.Fatalf("the edge after a reload: %v", err)
	}
	if err := edge.LastError(); err == nil || !strings.Contains(err.Error(), "Permissions Violation") {
		t.Errorf("an edge published after a reload: %v", err)
	}
}

func TestFatalErrorStopsTheStart(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	n, lines := loggedNode(slog.LevelInfo)
	options := n.serverOptions(nil)
	options.Cluster.Port = taken.Addr().(*net.TCPAddr).Port
	const cause = "Error listening on router port"
	if err := n.startServer(options); err == nil || !strings.Contains(err.Error(), cause) {
		t.Errorf("start: %v", err)
	}
	if got := lines.String(); !strings.Contains(got, "level=ERROR") || !strings.Contains(got, cause) {
		t.Errorf("logged %q", got)
	}
}

func TestFatalErrorsAreLoggedAsErrors(t *testing.T) {
	for name, fail := range map[string]func(s *server.Server, secret string){
		"any": func(s *server.Server, secret string) { s.Fatalf("broken: %s", secret) },
		"another client port": func(s *server.Server, _ string) {
			s.Fatalf("Error listening on port: %s, %q", "127.0.0.1:4222", "in use")
		},
	} {
		n, lines := loggedNode(slog.LevelInfo)
		if err := n.startServer(n.serverOptions(nil)); err != nil {
			t.Fatal(err)
		}
		fail(n.server, n.secret)
		n.server.Shutdown()
		if got := lines.String(); strings.Count(got, "level=ERROR") != 1 || strings.Contains(got, n.secret) {
			t.Errorf("%s: logged %q", name, got)
		}
	}
}
