package crash

import (
	"bytes"
	"context"
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// again is the pause before something that was refused is tried again.
const again = 50 * time.Millisecond

// fullDisk is one writer on a disk that is filled and freed.
type fullDisk struct {
	t       *testing.T
	server  *harness.Server
	node    *wire.Client
	session *clients.Session
	client  *clients.Client
	ballast string
	kept    string // the stream that it appends to
	size    int    // size of an append
}

// newFullDisk creates the writer's stream.
func newFullDisk(t *testing.T, server *harness.Server, stream string, size int) *fullDisk {
	t.Helper()
	w := &fullDisk{t: t, server: server, node: wire.New(server.URL()), session: clients.NewSession(), kept: stream, size: size}
	w.client = w.session.ClientOf(w.node)
	w.create(stream)
	return w
}

func (w *fullDisk) create(stream string) {
	w.t.Helper()
	w.until("create", func() wire.Reply {
		reply, err := w.client.Create(w.t.Context(), stream)
		must(w.t, err)
		return reply
	})
}

// fill writes ballast until the disk has ballastLeaves bytes left.
func (w *fullDisk) fill(dir string) {
	w.t.Helper()
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		w.t.Fatalf("statfs: %v", err)
	}
	left := int64(disk.Bavail)*disk.Bsize - ballastLeaves
	if err := os.WriteFile(w.ballast, bytes.Repeat([]byte{1}, int(max(left, 0))), 0o600); err != nil {
		w.t.Fatalf("ballast: %v", err)
	}
}

func (w *fullDisk) free() {
	w.t.Helper()
	if err := os.Remove(w.ballast); err != nil {
		w.t.Fatalf("ballast: %v", err)
	}
}

func (w *fullDisk) append() wire.Reply {
	w.t.Helper()
	reply, err := w.client.Append(w.t.Context(), w.kept, w.size)
	must(w.t, err)
	return reply
}

// appendUntilRefused stops at the second refusal in a row: the first may be
// one of an append that met a flush which made room right after.
func (w *fullDisk) appendUntilRefused() wire.Reply {
	w.t.Helper()
	refusals := 0
	for range 2 * diskSize / largeAppend {
		reply := w.append()
		if reply.OK() {
			refusals = 0
			continue
		}
		if refusals++; refusals == 2 {
			return reply
		}
	}
	w.t.Fatal("twice the disk was accepted")
	return wire.Reply{}
}

// appendUntilAccepted tries until the server takes an append again.
func (w *fullDisk) appendUntilAccepted() { w.until("append", w.append) }

// until repeats what is refused for lack of space until it is not.
func (w *fullDisk) until(what string, do func() wire.Reply) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	tick := time.NewTicker(again)
	defer tick.Stop()
	for {
		reply := do()
		if reply.OK() {
			return
		}
		select {
		case <-ctx.Done():
			w.t.Fatalf("with space on the disk, %s is still refused: %v", what, reply)
		case <-tick.C:
		}
	}
}

func (w *fullDisk) requireReads() {
	w.t.Helper()
	head, err := w.client.Head(w.t.Context(), w.kept)
	if err != nil || head.Status != http.StatusOK {
		w.t.Fatalf("HEAD on a full disk: %v, %v", head, err)
	}
	must(w.t, w.session.Verify(w.t.Context(), w.node))
}

func (w *fullDisk) requireKeptAfterKill() {
	w.t.Helper()
	w.server.Kill()
	w.node.CloseIdleConnections()
	w.server.Restart()
	w.session.Crashed()
	must(w.t, w.session.Verify(w.t.Context(), w.node))
}

func (w *fullDisk) remove(stream string) {
	w.t.Helper()
	reply, err := w.client.Delete(w.t.Context(), stream)
	if err != nil || !reply.OK() {
		w.t.Fatalf("DELETE on a full disk: %v, %v", reply, err)
	}
}
