package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"ursula/integration/deployment"
	"ursula/integration/harness"
	"ursula/integration/manual"
	"ursula/integration/wire"
)

const (
	// pythonModules is where `make python-modules` installs the client.
	pythonModules = "python_modules"
	// recipeDir has the files that the manual tells users to copy.
	recipeDir = "../../docs/examples/python"
)

func TestPythonReadsAWholeStream(t *testing.T) {
	harness.Parallel(t)
	runPython(t, harness.Start(t, harness.Config{}).URL())
}

func TestPythonClientHasTheDocumentedLimits(t *testing.T) {
	t.Parallel()
	flags := []string{"--sse-rotate", "200ms", "--sse-heartbeat", "100ms"}
	t.Run("node", func(t *testing.T) {
		harness.Parallel(t)
		python(t, "limits.py", harness.Start(t, harness.Config{Args: flags}).URL()+wire.Root+"limits")
	})
	t.Run("edge", func(t *testing.T) {
		harness.Parallel(t)
		python(t, "limits.py", deployment.Edges(t, 1, flags...).URL()+wire.Root+"limits")
	})
}

func TestPythonPage(t *testing.T) {
	harness.Parallel(t)
	page := manual.Read(t, "docs/use/python.md")
	server := harness.Start(t, harness.Config{})
	for _, heading := range []string{"Use it", "Stop the official client at the end"} { // the second reads what the first wrote
		example := page.Section(heading)
		program := strings.ReplaceAll(example[0].Text, "http://127.0.0.1:4437", server.URL())
		if output := python(t, "-c", program); output != example[1].Text {
			t.Errorf("%s: the example printed %q; the page shows %q", heading, output, example[1].Text)
		}
	}
}

// TestPythonRecipeSurvivesFailures loses the first response to each request. After the fifth append
// it also kills the server, and the recipe retries while that restarts.
func TestPythonRecipeSurvivesFailures(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Args: []string{"--long-poll-timeout", "200ms"}})
	target, err := url.Parse(server.URL())
	if err != nil {
		t.Fatal(err)
	}
	var (
		seen    sync.Map
		restart sync.WaitGroup
		killed  atomic.Bool
		errLost = errors.New("lost")
	)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = func(response *http.Response) error {
		r := response.Request
		seq := r.Header.Get("Producer-Seq")
		if _, repeated := seen.LoadOrStore(fmt.Sprint(r.Method, r.URL, r.Header["Producer-Epoch"], seq), true); repeated {
			return nil
		}
		if seq == "4" && !killed.Swap(true) {
			server.Kill()
			restart.Go(func() {
				if err := server.Revive(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		return errLost
	}
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, err error) {
		if errors.Is(err, errLost) {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusBadGateway)
	}
	front := httptest.NewServer(proxy)
	defer restart.Wait()
	defer front.Close()
	python(t, "recipe.py", front.URL+wire.Root+"recipe")
	if !killed.Load() {
		t.Error("the server was not killed")
	}
}

func TestPythonWorker(t *testing.T) {
	harness.Parallel(t)
	python(t, "worker_cases.py", harness.Start(t, harness.Config{}).URL())
}

// TestPythonWorkerExample runs the page's program until it has printed what the page shows, and then sends SIGTERM.
func TestPythonWorkerExample(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{})
	example := manual.Read(t, "docs/use/workers.md").Section("In Python")
	cmd := pythonCommand(t, "-u", "-c", strings.ReplaceAll(example[0].Text, "http://127.0.0.1:4437", server.URL()))
	cmd.Stderr = t.Output()
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	output := make([]byte, len(example[1].Text))
	if _, err := io.ReadFull(stdout, output); err != nil || string(output) != example[1].Text {
		t.Errorf("the example printed %q (%v); the page shows %q", output, err, example[1].Text)
	}
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		t.Errorf("after SIGTERM: %v", err)
	}
}

// runPython runs the Python client against a server.
func runPython(t *testing.T, url string) {
	t.Helper()
	python(t, "whole.py", url+wire.Root+"python")
}

// pythonCommand returns the interpreter with the official client and the recipe on its path.
func pythonCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	if _, err := os.Stat(pythonModules); err != nil {
		t.Fatalf("the Python client is not installed: run `make python-modules`")
	}
	cmd := exec.CommandContext(t.Context(), "python3", args...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+pythonModules+":"+recipeDir, "PYTHONDONTWRITEBYTECODE=1")
	return cmd
}

// python runs a pythonCommand, and returns its output.
func python(t *testing.T, args ...string) string {
	t.Helper()
	cmd := pythonCommand(t, args...)
	cmd.Stderr = t.Output()
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, output)
	}
	return string(output)
}
