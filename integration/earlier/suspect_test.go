package earlier

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// suspectWarning is in the log of a suspect start.
const suspectWarning = "this start may have lost acknowledged data"

// TestSuspectStartsAreToldFromRestarts starts one node on a complete copy of its directory, after
// a kill, and on a journal with a damaged end.
func TestSuspectStartsAreToldFromRestarts(t *testing.T) {
	testtier.In(t, testtier.Releases)
	release := harness.Earlier(t)
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Args: []string{"--groups", "1"}})
	t.Run("a false alarm", func(t *testing.T) { followAcrossAFalseAlarm(t, server, release) })
	t.Run("a kill", func(t *testing.T) { keepIncarnationAcrossAKill(t, server) })
	t.Run("a damaged end", func(t *testing.T) { loseTheLastFrame(t, server) })
}

// followAcrossAFalseAlarm has the last release copy a stream within the server, so both the source
// and the copy get new incarnations. With --delete, the command replaces a copy whose source it
// takes for another stream.
func followAcrossAFalseAlarm(t *testing.T, server *harness.Server, release string) {
	if readRun(t, server).File == "" {
		t.Skip("this file system does not tell a file from its copy")
	}
	w := writer{t: t, client: wire.New(server.URL())}
	w.create("source", `[1,2]`, jsonType)
	var output string
	ended := make(chan error, 1)
	go func() {
		var err error
		root := server.URL() + wire.Root
		output, err = harness.TryCommandOf(t.Context(), release, nil, "stream", "copy", "--follow", "--delete", "--interval", "50ms", root+"source", root+"copy")
		ended <- err
	}()
	w.awaitJSON("copy", "[1,2]")
	before := w.append("source", `3`, jsonType).Next()
	copied := w.awaitJSON("copy", "[1,2,3]").Next()

	server.Terminate()
	if status := server.Wait(t.Context()); status != 0 {
		t.Fatalf("the server exited with %d", status)
	}
	original := filepath.Join(t.TempDir(), "original")
	if err := os.Rename(server.Dir(), original); err != nil {
		t.Fatal(err)
	}
	copyDir(t, original, server.Dir())
	if !restartIsSuspect(server, w.client) {
		t.Errorf("the start is not suspect:\n%s", server.LastOutput())
	}

	if after := w.append("source", `4`, jsonType).Next(); incarnationOf(after) <= incarnationOf(before) {
		t.Errorf("the offset %s follows %s", after, before)
	}
	w.awaitJSON("copy", "[1,2,3,4]")
	w.append("source", `[5,6]`, jsonType, wire.Closing())
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(output, "the source was restored") || !strings.Contains(output, "1 copied and verified, 0 failed") {
		t.Errorf("the command printed %s", output)
	}
	w.awaitJSON("copy", "[1,2,3,4,5,6]")
	// A copy that was replaced would refuse its earlier offset.
	w.reads("copy", copied, http.StatusOK, "[4,\n5,\n6]")
	w.reads("source", before, http.StatusOK, "[4,\n5,\n6]")
}

func keepIncarnationAcrossAKill(t *testing.T, server *harness.Server) {
	if run := readRun(t, server); run.File == "" || run.Mount == "" {
		t.Skip("this system does not tell a kill from a power cut")
	}
	w := writer{t: t, client: wire.New(server.URL())}
	before := w.create("killed", "before").Next()
	server.Kill()
	if restartIsSuspect(server, w.client) {
		t.Errorf("the start is suspect:\n%s", server.LastOutput())
	}
	if after := w.append("killed", "after").Next(); incarnationOf(after) != incarnationOf(before) {
		t.Errorf("the offset %s follows %s", after, before)
	}
}

func loseTheLastFrame(t *testing.T, server *harness.Server) {
	const doomed, longer = "an acknowledged append", "other bytes, which end after the lost offset"
	w := writer{t: t, client: wire.New(server.URL())}
	kept := w.create("damaged", "kept").Next()
	lost := w.append("damaged", doomed).Next()
	server.Kill()

	segment := fileWith(filepath.Join(server.Dir(), "journal"), doomed)
	content, err := os.ReadFile(segment)
	if err != nil {
		t.Fatal(err)
	}
	end := bytes.TrimRight(content, "\x00")[bytes.Index(content, []byte(doomed)):]
	copy(end, bytes.Repeat([]byte{0xa5}, len(end)))
	if err := os.WriteFile(segment, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if !restartIsSuspect(server, w.client) {
		t.Errorf("the start is not suspect:\n%s", server.LastOutput())
	}

	requireGone := func() {
		t.Helper()
		if resume := w.reads("damaged", lost, http.StatusGone, "").Next(); resume != kept {
			t.Errorf("the reader is sent to %q, want %s", resume, kept)
		}
	}
	requireGone()
	w.append("damaged", longer)
	requireGone()
	w.reads("damaged", kept, http.StatusOK, longer)
}

// runRecord is a part of run.json. A field is empty if the system cannot tell its value.
type runRecord struct{ File, Mount string }

func readRun(t *testing.T, server *harness.Server) (run runRecord) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(server.Dir(), "run.json"))
	if err == nil {
		err = json.Unmarshal(content, &run)
	}
	if err != nil {
		t.Fatal(err)
	}
	return run
}

// restartIsSuspect starts a stopped server, and reports whether it has warned of a suspect start.
func restartIsSuspect(server *harness.Server, client *wire.Client) bool {
	server.Restart()
	client.CloseIdleConnections()
	return strings.Contains(server.LastOutput(), suspectWarning)
}

// incarnationOf returns the part of an offset that sorts as its incarnation does.
func incarnationOf(offset string) string {
	_, incarnation, _ := strings.Cut(offset, "_")
	return incarnation
}

// awaitJSON waits until a stream has exactly the messages of an array.
func (w writer) awaitJSON(name, want string) (reply wire.Reply) {
	w.t.Helper()
	harness.Await(w.t, func(ctx context.Context) (err error) {
		reply, err = w.client.Read(ctx, w.folder+name, "-1")
		if err == nil && strings.ReplaceAll(string(reply.Body), "\n", "") != want {
			err = fmt.Errorf("%s: %v, want %s", name, reply, want)
		}
		return err
	})
	return reply
}
