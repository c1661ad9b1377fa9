package lifecycle

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// pipe returns a pipe whose ends block like those that a shell creates.
func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	return r, w
}

func closedPipe(t *testing.T) *os.File {
	r, w := pipe(t)
	r.Close()
	return w
}

func fullPipe(t *testing.T) *os.File {
	_, w := pipe(t)
	fd := int(w.Fd())
	err := syscall.SetNonblock(fd, true)
	for err == nil {
		_, err = syscall.Write(fd, []byte{'\n'})
	}
	if !errors.Is(err, syscall.EAGAIN) || syscall.SetNonblock(fd, false) != nil {
		t.Fatal(err)
	}
	return w
}

// TestNodeOutlivesItsOutput wants every acknowledged append in the object store after a stop.
func TestNodeOutlivesItsOutput(t *testing.T) {
	for name, c := range map[string]struct {
		output  func(*testing.T) *os.File
		signals []syscall.Signal
	}{
		"blocked pipe":    {fullPipe, []syscall.Signal{syscall.SIGTERM}},
		"closed terminal": {closedPipe, []syscall.Signal{syscall.SIGHUP, syscall.SIGHUP, syscall.SIGTERM}},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
			defer cancel()
			store := "dir:" + t.TempDir()
			config := harness.Config{Args: []string{"--cold", store, "--groups", "2"}, Output: c.output(t)}
			server := harness.Start(t, config)
			reply, err := wire.New(server.URL()).Create(ctx, "kept", []byte("acknowledged"))
			want(t, reply, err, 201)
			for _, signal := range c.signals {
				_ = syscall.Kill(server.Pid(), signal)
			}
			if code := server.Wait(ctx); code != 0 {
				t.Fatalf("exit code %d, want 0", code)
			}

			config.Dir, config.Output = filepath.Join(t.TempDir(), "restored"), nil
			harness.Command(t, nil, "ctl", "restore", "--from", store, "--data", config.Dir, "--force")
			reply, err = wire.New(harness.Start(t, config).URL()).ReadAll(ctx, "kept")
			if err != nil || string(reply.Body) != "acknowledged" {
				t.Errorf("after a restore: %v, %v", reply, err)
			}
		})
	}
}

func TestDaemonsCountDroppedLines(t *testing.T) {
	harness.Parallel(t)
	address := func() string { return harness.Address(t, "127.0.0.1") }
	cluster, edge, agent, dir := address(), address(), address(), t.TempDir()
	node := harness.Start(t, harness.Config{Args: []string{"--node-id", "1", "--groups", "2"}, Output: closedPipe(t)})
	stopCleanly(t, node) // a cluster of one begins as a standalone node
	node.WithArgs("--node-id", "1", "--cluster-listen", cluster, "--peers", "1="+cluster).Restart()
	for _, args := range [][]string{
		{"edge", "--nodes", cluster, "--listen", address(), "--admin-listen", edge},
		{"agent", "--cluster", "dir:" + dir + "/cluster.json", "--node", "a", "--listen", agent, "--service", "true",
			"--data", dir + "/data", "--state", dir + "/state", "--program", dir + "/ursula", "--settings", dir + "/ursula.env"},
	} {
		cmd := exec.CommandContext(t.Context(), os.Getenv(harness.BinaryVar), args...)
		cmd.Stderr = closedPipe(t)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
	}
	dropped := regexp.MustCompile(`(?m)^ursula_(agent_)?log_dropped_total [1-9]`)
	for _, url := range []string{node.AdminURL(), "http://" + edge, "http://" + agent} {
		harness.Until(t, url+" counts dropped lines", func() bool {
			metrics, _ := harness.Get(t.Context(), nil, url+"/metrics")
			return dropped.Match(metrics)
		})
	}
}

func TestFatalErrorReachesAPipe(t *testing.T) {
	harness.Parallel(t)
	r, w := pipe(t)
	server := harness.Launch(t, harness.Config{Args: []string{"--engine", "unknown"}, Output: w})
	w.Close()
	text, err := io.ReadAll(r)
	if code := server.Wait(t.Context()); err != nil || code == 0 || !strings.Contains(string(text), "unknown") {
		t.Errorf("exit code %d, output %q, %v", code, text, err)
	}
}
