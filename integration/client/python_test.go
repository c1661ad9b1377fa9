package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"ursula/integration/lib/deployment"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
	"ursula/integration/manual"
)

const (
	// pythonModules is where `make python-modules` installs the client.
	pythonModules = "python_modules"
	// pythonPackage is the source of our own client.
	pythonPackage = "../../edge/python/src"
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

// TestPythonPackageSurvivesFailures loses the first response to each request. After the fifth
// append it also kills the server, and the package retries while that restarts.
func TestPythonPackageSurvivesFailures(t *testing.T) {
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
		if _, repeated := seen.LoadOrStore(fmt.Sprint(r.Method, r.URL, r.Header["Producer-Id"], r.Header["Producer-Epoch"], seq), true); repeated {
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
	python(t, "failures.py", front.URL)
	if !killed.Load() {
		t.Error("the server was not killed")
	}
}

func TestPythonPackage(t *testing.T) {
	harness.Parallel(t)
	const secret = "a secret of the tests with 32 bytes or more"
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	open := harness.Start(t, harness.Config{Args: []string{"--max-body", "1MiB"}})
	tokens := filepath.Join(t.TempDir(), "tokens")
	harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "other")
	signed := harness.Start(t, harness.Config{Args: []string{"--auth=tokens", "--auth-tokens", tokens, "--url-key", key}})
	withAndWithoutEagerTasks(t, func(run func(...string)) {
		run("package_cases.py", open.URL(), signed.URL(), secret)
	})
}

func TestPythonPackageSubjects(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{})
	withAndWithoutEagerTasks(t, func(run func(...string)) {
		for _, subject := range []string{"argument", "everyday", "exit", "read", "transport"} {
			run(subject+"_cases.py", server.URL())
		}
	})
}

// TestPythonSessionGuide runs the guide's backend, as it stands in the page, and the example's
// audit against a cluster.
func TestPythonSessionGuide(t *testing.T) {
	testtier.In(t, testtier.Clients)
	harness.Parallel(t)
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(harness.Path(t, "docs", "examples", "session"))); err != nil {
		t.Fatal(err)
	}
	for _, block := range manual.Read(t, "docs/use/sessions.md").Blocks {
		if block.Language != "python" {
			continue
		}
		name := strings.Fields(block.Text)[1] // its first line is "# NAME"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(block.Text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cluster := deployment.Cluster(t)
	killer := httptest.NewServer(cluster)
	defer killer.Close()
	tokens, policy := filepath.Join(dir, "tokens"), filepath.Join(dir, "policy")
	token := harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "owner")
	const rules = `
[[public]]
streams = ["branch"]
[[allow]]
subject = "owner"
may = ["read", "append", "create"]
streams = ["**"]
`
	if err := os.WriteFile(policy, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	guarded := harness.Start(t, harness.Config{Args: []string{"--auth=tokens", "--auth-tokens", tokens, "--policy", policy}})
	python(t, "session_cases.py", dir, harness.Path(t, "bin", "python-relays"), cluster.URL(), killer.URL, guarded.URL(), strings.TrimSpace(token))
}

func TestPythonWorker(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{})
	withAndWithoutEagerTasks(t, func(run func(...string)) { run("worker_cases.py", server.URL()) })
}

func TestPythonWorkersPassTheSharedCases(t *testing.T) {
	harness.Parallel(t)
	t.Run("sync", func(t *testing.T) { runWorkerCases(t, pythonCommand(t, "worker_driver.py", "sync")) })
	t.Run("asyncio with eager tasks", func(t *testing.T) { runWorkerCases(t, eagerCommand(t, "worker_driver.py", "asyncio")) })
}

// withAndWithoutEagerTasks runs scripts with both of asyncio's task factories. The scripts mostly
// wait, so both run at the same time.
func withAndWithoutEagerTasks(t *testing.T, test func(run func(args ...string))) {
	for name, command := range map[string]func(*testing.T, ...string) *exec.Cmd{
		"lazy tasks": pythonCommand, "eager tasks": eagerCommand,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(func(args ...string) { outputOf(t, command(t, args...)) })
		})
	}
}

// eagerCommand is pythonCommand for a script with eager tasks.
func eagerCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	return pythonCommand(t, append([]string{"eager.py"}, args...)...)
}

// runPython runs the Python client against a server.
func runPython(t *testing.T, url string) {
	t.Helper()
	python(t, "whole.py", url+wire.Root+"python")
}

// pythonCommand returns the interpreter with the official client and our package on its path.
func pythonCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	if _, err := os.Stat(pythonModules); err != nil {
		t.Fatalf("the Python client is not installed: run `make python-modules`")
	}
	cmd := exec.CommandContext(t.Context(), "python3", args...)
	cmd.Env = slices.Concat(os.Environ(), harness.PythonCache(t), []string{"PYTHONPATH=" + pythonModules + ":" + pythonPackage})
	return cmd
}

// python runs a pythonCommand, and returns its output.
func python(t *testing.T, args ...string) string {
	t.Helper()
	return outputOf(t, pythonCommand(t, args...))
}

// outputOf runs a command, which must succeed, and returns its output.
func outputOf(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Stderr = t.Output()
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, output)
	}
	return string(output)
}
