package memory

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

const _ = testtier.Processes

func TestMain(m *testing.M) { harness.Main(m) }

const mib = 1 << 20

// ownCgroup returns the directory of this process's cgroup, and the name of the file that limits
// memory.
func ownCgroup(t *testing.T) (dir, limit string) {
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Skipf("no cgroups: %v", err)
	}
	for line := range strings.Lines(string(text)) {
		switch f := strings.SplitN(strings.TrimSpace(line), ":", 3); f[1] {
		case "memory":
			return filepath.Join("/sys/fs/cgroup/memory", f[2]), "memory.limit_in_bytes"
		case "":
			dir = filepath.Join("/sys/fs/cgroup", f[2])
		}
	}
	return dir, "memory.max"
}

// limited returns a program that runs ursula in a new cgroup with so many bytes of memory. Call it
// before any server is started, so that the cgroups are removed after the servers have been killed.
func limited(t *testing.T, bytes int) string {
	t.Helper()
	own, limit := ownCgroup(t)
	prefix := filepath.Join(own, "ursula-test-"+rand.Text())
	if err := os.Mkdir(prefix, 0o755); err != nil {
		t.Skipf("cannot make a cgroup: %v", err)
	}
	t.Cleanup(func() {
		made, _ := filepath.Glob(prefix + "*")
		for _, dir := range made {
			if err := os.Remove(dir); err != nil {
				t.Error(err)
			}
		}
	})
	if _, err := os.Stat(filepath.Join(prefix, limit)); err != nil {
		t.Skipf("a new cgroup cannot limit memory: %v", err)
	}
	return harness.WriteProgram(t, "ursula", fmt.Appendf(nil, `#!/bin/sh -e
group='%s'-$$
mkdir "$group"
echo %d >"$group/%s"
echo $$ >"$group/cgroup.procs"
unset URSULA_SEGMENT_BYTES
exec '%s' "$@"
`, prefix, bytes, limit, os.Getenv(harness.BinaryVar)))
}

// logPeak logs the most memory that a running server has had.
func logPeak(t *testing.T, name string, s *harness.Server) {
	t.Helper()
	t.Logf("%s: at most %d MiB resident", name, statusBytes(s, "VmHWM")/mib)
}

// statusBytes returns a size from the kernel's status of a running server.
func statusBytes(s *harness.Server, field string) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Pid()))
	var kib int
	if _, after, ok := strings.Cut(string(status), field+":"); ok {
		_, _ = fmt.Sscan(after, &kib)
	}
	return kib << 10
}
