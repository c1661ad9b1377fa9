package kubernetes

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

const (
	// dirVar has the test's directory in the process that runs on the isolated machine.
	dirVar = "URSULA_TEST_KUBERNETES_DIR"

	pauseImage = "registry.example.com/pause:1"
	lastImage  = "registry.example.com/ursula:last"
	newImage   = "registry.example.com/ursula:VERSION" // the name used in the manual
)

func machine(t *testing.T) string { return harness.Path(t, "integration", "kubernetes", "machine.sh") }

// isolate builds what needs the network, and runs this test again on a machine of its own. That
// ends, and is removed, also if this process is killed.
func isolate(t *testing.T) {
	if _, err := os.Stat("/sys/fs/cgroup/memory/tasks"); err != nil || os.Geteuid() != 0 {
		t.Skip("real kubelets need root on Linux with cgroup v1")
	}
	last, s3, pause := harness.Earlier(t), s3server.Program(t), filepath.Join(t.TempDir(), "pause")
	shell(t, ".", "CGO_ENABLED=0 go build -o "+pause+" ./testdata/pause")
	dir, err := os.MkdirTemp("", "ursula-kubernetes-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	packImage(t, filepath.Join(dir, "pause.tar"), pauseImage, pause)
	packImage(t, filepath.Join(dir, "last.tar"), lastImage, last)
	packImage(t, filepath.Join(dir, "new.tar"), newImage, os.Getenv(harness.BinaryVar))

	cmd := exec.Command(machine(t), "isolate", dir, os.Args[0])
	for _, name := range []string{"test.run", "test.skip", "test.parallel"} {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s=%s", name, flag.Lookup(name).Value))
	}
	cmd.Args = append(cmd.Args, fmt.Sprint("-test.v=", testing.Verbose()))
	if deadline, ok := t.Deadline(); ok {
		cmd.Args = append(cmd.Args, fmt.Sprint("-test.timeout=", time.Until(deadline)*9/10))
	}
	cmd.Env = append(os.Environ(), dirVar+"="+dir, "TMPDIR="+dir, "URSULA_TEST_S3_SERVER="+s3)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	// An interrupt must not reach the clean-up.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	before := sharedSettings(t)
	if err := cmd.Run(); err != nil {
		t.Error(err)
	}
	if after := sharedSettings(t); after != before {
		t.Errorf("the machine's settings have changed from\n%s\nto\n%s", before, after)
	}
	requireNoTrace(t, filepath.Base(dir))
}

// sharedSettings returns those that Kubernetes sets by default, and that no namespace covers.
func sharedSettings(t *testing.T) string {
	return shell(t, "/proc/sys", "grep . vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_max*} net/netfilter/nf_conntrack_{max,buckets}")
}

func requireNoTrace(t *testing.T, name string) {
	if mounts, err := os.ReadFile("/proc/self/mountinfo"); err != nil || bytes.Contains(mounts, []byte(name)) {
		t.Errorf("a mount is left: %v\n%s", err, mounts)
	}
	// Ignore errors: other cgroups come and go.
	_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Base(path) == name {
			t.Errorf("the cgroup %s is left", path)
		}
		return nil
	})
}

// packImage writes an image like that of infra/docker/Dockerfile, in the format of `docker save`.
func packImage(t *testing.T, path, name, program string) {
	content, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	layer := archive(t, map[string][]byte{"usr/bin/ursula": content})
	write(t, path, string(archive(t, map[string][]byte{
		"layer.tar":     layer,
		"manifest.json": fmt.Appendf(nil, `[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, name),
		"config.json": fmt.Appendf(nil, `{"os": "linux", "architecture": %q, "rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]},
"config": {"User": "65532:65532", "Entrypoint": ["/usr/bin/ursula"], "WorkingDir": "/var/lib/ursula",
"Env": ["PATH=/usr/bin", "URSULA_DATA=/var/lib/ursula", "URSULA_LISTEN=:4437"]}}`, runtime.GOARCH, sha256.Sum256(layer)),
	})))
}

func archive(t *testing.T, files map[string][]byte) []byte {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for name, content := range files {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return packed.Bytes()
}
