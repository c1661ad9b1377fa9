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

// controller names the files that limit memory in one version of cgroups.
type controller struct {
	memory, swap string
	combined     bool // the limit in swap is for memory and swap together
}

// ownCgroup returns the directory of this process's cgroup, and its memory controller.
func ownCgroup(t *testing.T) (dir string, c controller) {
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Skipf("no cgroups: %v", err)
	}
	for line := range strings.Lines(string(text)) {
		switch f := strings.SplitN(strings.TrimSpace(line), ":", 3); f[1] {
		case "memory":
			v1 := controller{memory: "memory.limit_in_bytes", swap: "memory.memsw.limit_in_bytes", combined: true}
			return filepath.Join("/sys/fs/cgroup/memory", f[2]), v1
		case "":
			dir = filepath.Join("/sys/fs/cgroup", f[2])
		}
	}
	return dir, controller{memory: "memory.max", swap: "memory.swap.max"}
}

// forbidSwap returns the shell command that keeps the cgroup $group, which has so many bytes of
// memory, from swapping. With swap, a server would survive beyond its limit. sibling is an existing
// cgroup with the same files.
func (c controller) forbidSwap(t *testing.T, sibling string, bytes int) string {
	t.Helper()
	if _, err := os.Stat(filepath.Join(sibling, c.swap)); err != nil {
		if swaps, _ := os.ReadFile("/proc/swaps"); strings.Contains(string(swaps), "\n/") {
			t.Skipf("a new cgroup cannot limit swap: run `swapoff -a`, or boot with swapaccount=1: %v", err)
		}
		return ""
	}
	limit := 0
	if c.combined {
		limit = bytes
	}
	return fmt.Sprintf(`echo %d >"$group/%s"`, limit, c.swap)
}

// limited returns a program that runs ursula in a new cgroup with so many bytes of memory and no
// swap. Call it before any server is started, so that the cgroups are removed after the servers
// have been killed.
func limited(t *testing.T, bytes int) string {
	t.Helper()
	own, c := ownCgroup(t)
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
	if _, err := os.Stat(filepath.Join(prefix, c.memory)); err != nil {
		t.Skipf("a new cgroup cannot limit memory: %v", err)
	}
	return harness.WriteProgram(t, "ursula", fmt.Appendf(nil, `#!/bin/sh -e
group='%s'-$$
mkdir "$group"
echo %d >"$group/%s"
%s
echo $$ >"$group/cgroup.procs"
unset URSULA_SEGMENT_BYTES
exec '%s' "$@"
`, prefix, bytes, c.memory, c.forbidSwap(t, prefix, bytes), os.Getenv(harness.BinaryVar)))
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
