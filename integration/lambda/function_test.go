package lambda_test

import (
	"bytes"
	"compress/flate"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"ursula/integration/lambda"
	"ursula/integration/lib/harness"
)

// build returns the program as make dist builds it.
func build(t *testing.T) string {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(t.TempDir(), "bootstrap")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-tags", "lambda.norpc", "-ldflags", "-s -w", "-o", program, "./cmd/ursula-lambda")
	cmd.Dir = root
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	t.Logf("the function's archive has %.1f MB", float64(zipped(t, program))/1e6)
	return program
}

// zipped is the size of a file in an archive, in bytes.
func zipped(t *testing.T, path string) int {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	w, err := flate.NewWriter(&archive, flate.DefaultCompression)
	if err == nil {
		_, err = w.Write(content)
	}
	if err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return archive.Len()
}

// function is an instance of the function, and what stands before it.
type function struct {
	balancer, single, url string // addresses
	process               *exec.Cmd
}

// start starts an instance, which ends with the test.
func start(t *testing.T, program string, env ...string) *function {
	t.Helper()
	runtime := lambda.NewRuntime()
	api := httptest.NewServer(runtime)
	t.Cleanup(api.Close)
	said := new(bytes.Buffer)
	cmd := exec.Command(program)
	cmd.Env = append(env, "AWS_LAMBDA_RUNTIME_API="+strings.TrimPrefix(api.URL, "http://"), "PATH="+os.Getenv("PATH"), "TMPDIR="+t.TempDir())
	cmd.Stdout, cmd.Stderr = said, said
	begun := time.Now()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		if <-ended; t.Failed() {
			t.Logf("the function said:\n%s", said)
		}
	})
	select {
	case <-runtime.Ready:
		t.Logf("the function starts in %v", time.Since(begun).Round(time.Millisecond))
	case err := <-ended:
		ended <- err
		t.Fatalf("the function has ended: %v", err)
	}
	f := &function{process: cmd}
	for address, front := range map[*string]*httptest.Server{
		&f.balancer: httptest.NewServer(lambda.Balancer{Runtime: runtime, Multi: true}),
		&f.single:   httptest.NewServer(lambda.Balancer{Runtime: runtime}),
		&f.url:      httptest.NewServer(lambda.FunctionURL{Runtime: runtime}),
	} {
		t.Cleanup(front.Close)
		*address = front.URL
	}
	return f
}

// memory is the most that the function has taken, in bytes.
func (f *function) memory(t *testing.T) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", f.process.Process.Pid))
	found := regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)
	if err != nil || found == nil {
		t.Fatalf("no memory in %s: %v", status, err)
	}
	size, err := strconv.Atoi(string(found[1]))
	if err != nil {
		t.Fatal(err)
	}
	return size << 10
}
