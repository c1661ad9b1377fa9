package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestClientsAcrossAStartOnACopy is the operator for testdata/suspect.js.
func TestClientsAcrossAStartOnACopy(t *testing.T) {
	testtier.In(t, testtier.Releases, testtier.Clients)
	harness.ParallelBusy(t)
	root := checkOut(t)
	sdk := filepath.Join(root, sdkDir)
	command(t, ".", "cp", "testdata/suspect.js", sdk)
	t.Run("release", func(t *testing.T) {
		buildSDK(t, root)
		runAcrossCopies(t, sdk, harness.Earlier(t))
	})
	t.Run("current", func(t *testing.T) {
		must(t, os.RemoveAll(filepath.Join(sdk, "dist")))
		command(t, harness.Path(t, sdkDir), "cp", "-R", "package.json", "dist", sdk)
		runAcrossCopies(t, sdk, os.Getenv(harness.BinaryVar))
	})
}

// runAcrossCopies runs the script with the SDK in a directory, while a program copies the stream
// "log" to "copy".
func runAcrossCopies(t *testing.T, sdk, program string) {
	server := harness.Start(t, harness.Config{})
	operator := httptest.NewServer(operatorOf(server, filepath.Join(t.TempDir(), "saved")))
	defer operator.Close()
	source, destination := server.URL()+wire.Path("log"), server.URL()+wire.Path("copy")
	harness.Command(t, nil, "stream", "create", source, "--content-type", "application/json")

	var said bytes.Buffer
	copier := exec.CommandContext(t.Context(), program, "stream", "copy", "--follow", "--delete", source, destination)
	copier.Stdout, copier.Stderr = &said, &said
	must(t, copier.Start())

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	script := exec.CommandContext(ctx, "node", "--test-reporter=tap", "suspect.js")
	script.Dir = sdk
	script.Env = append(script.Environ(), harness.URLVar+"="+server.URL(), "URSULA_TEST_CONTROL_URL="+operator.URL)
	report, err := script.CombinedOutput()
	if err != nil || !strings.Contains(string(report), "\n# pass 2\n# fail 0\n") {
		t.Errorf("suspect.js: %v\n%s", err, report)
	}
	if err := errors.Join(copier.Process.Signal(os.Interrupt), copier.Wait()); err != nil {
		t.Errorf("stream copy: %v\n%s", err, &said)
	}
}

// operatorOf stops a server for each request. POST /save copies its data directory, and POST /load
// replaces that by the copy. POST /move does both.
func operatorOf(server *harness.Server, saved string) http.Handler {
	type step struct{ from, to string }
	save, load := step{server.Dir(), saved}, step{saved, server.Dir()}
	mux := http.NewServeMux()
	for action, steps := range map[string][]step{"save": {save}, "load": {load}, "move": {save, load}} {
		mux.HandleFunc("POST /"+action, func(w http.ResponseWriter, r *http.Request) {
			server.Terminate()
			<-server.Exited()
			var err error
			for _, s := range steps {
				err = errors.Join(err, os.RemoveAll(s.to), exec.Command("cp", "-a", s.from, s.to).Run())
			}
			if err = errors.Join(err, server.Revive(r.Context())); err != nil {
				http.Error(w, fmt.Sprint(action, ": ", err), http.StatusInternalServerError)
			}
		})
	}
	return mux
}
