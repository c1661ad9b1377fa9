package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// System calls for DelayDisk. The server uses none of them on sockets.
const (
	Syncs  = "fsync,fdatasync"
	Writes = "pwrite64"
	Reads  = "pread64"
)

// Hang is a delay that outlasts any test.
const Hang = time.Hour

// DelayDisk delays the given system calls of the current process until heal is called or the test
// ends. It attaches strace, which takes root or a ptrace_scope of 0, and makes all other system
// calls slower too.
func (s *Server) DelayDisk(calls string, delay time.Duration) (heal func()) {
	s.t.Helper()
	cmd, input, err := Guarded("strace", "-f", "-qq", "-o", os.DevNull, "-e", "trace="+calls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%dms", calls, delay.Milliseconds()), "-p", strconv.Itoa(s.Pid()))
	if err != nil {
		s.t.Fatal(err)
	}
	p, err := spawn(cmd, newOutput(s.t, "strace"), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	heal = sync.OnceFunc(func() {
		input.Close()
		<-p.running.Done()
	})
	s.t.Cleanup(heal)
	if err := p.await(s.t.Context(), func(context.Context) error { return traced(s.Pid()) }); err != nil {
		s.t.Fatalf("strace: %v", err)
	}
	return heal
}

// traced returns nil if all threads of a process have a tracer.
func traced(pid int) error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	for _, name := range threads {
		if status, _ := os.ReadFile(name); strings.Contains(string(status), "\nTracerPid:\t0\n") {
			return errors.New("a thread is not traced yet")
		}
	}
	return err
}
