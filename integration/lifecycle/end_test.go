package lifecycle

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// TestTheAdminPortIsTheLastToGo ends a server and looks at its directory the moment
// nobody listens at its admin port any more. A supervisor takes that for
// the end of the process, and starts the next one, which must find the directory free.
func TestTheAdminPortIsTheLastToGo(t *testing.T) {
	harness.Parallel(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	// An inherited port stays open until the exit.
	server := harness.Start(t, harness.Config{OwnListeners: true})
	reply, err := wire.New(server.URL()).Create(ctx, "left", bytes.Repeat([]byte("text\n"), 1<<20/5))
	want(t, reply, err, 201)
	server.Terminate()
	awaitSilence(ctx, t, strings.TrimPrefix(server.AdminURL(), "http://"))
	lock, err := os.Open(filepath.Join(server.Dir(), "LOCK"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		t.Errorf("nobody listens at the admin port, and the directory is locked: %v", err)
	}
	if code := server.Wait(ctx); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
}

// awaitSilence dials until that is refused. Nothing else tells of the end of a
// listener.
func awaitSilence(ctx context.Context, t *testing.T, address string) {
	t.Helper()
	for ctx.Err() == nil {
		connection, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return
		}
		connection.Close()
	}
	t.Fatal(context.Cause(ctx))
}
