package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"
)

const (
	// loadWindow is how long the CPUs are watched before another test starts.
	loadWindow = time.Second
	// spareCPUs is how much of a CPU must have been idle in that time.
	spareCPUs = 0.4
	// spareBusyCPUs is the same for a test that needs a CPU of its own.
	spareBusyCPUs = 0.8
)

// Parallel is t.Parallel for a test whose processes mostly wait. Such tests start one by one, in
// all packages together, while CPU time is left or a CPU slot is free. So they run side by side,
// and do not make each other miss their deadlines.
//
// A test that only starts parallel subtests calls t.Parallel, and its subtests call Parallel.
func Parallel(t *testing.T) {
	t.Helper()
	t.Parallel()
	defer unlock(lock(t, "queue", 0))
	for idleCPUs() < spareCPUs && !takeSlot(t, "cpu") {
	}
}

// ParallelBusy is Parallel for a test that keeps a CPU busy at times. It waits for a CPU slot. The
// holders of these also wait for timers, so it takes a spare slot instead when most of a CPU has
// been idle.
func ParallelBusy(t *testing.T) {
	t.Helper()
	t.Parallel()
	awaitSlot(t)
}

// ParallelBrowser is ParallelBusy for a test that starts browsers. Only one such test runs at a
// time. A browser runs in a session of its own, so Linux's autogroup scheduling gives it as much
// CPU time as all servers and tests together.
func ParallelBrowser(t *testing.T) {
	t.Helper()
	t.Parallel()
	browser := lock(t, "browser", 0)
	t.Cleanup(func() { unlock(browser) })
	awaitSlot(t)
}

// awaitSlot returns when the test holds a CPU slot or a spare slot.
func awaitSlot(t *testing.T) {
	t.Helper()
	defer unlock(lock(t, "busy-queue", 0))
	for !takeSlot(t, "cpu") && (idleCPUs() < spareBusyCPUs || !takeSlot(t, "spare")) {
	}
}

// takeSlot holds a slot of a kind until the test ends, if one is free. Each CPU has one of each
// kind.
func takeSlot(t *testing.T, kind string) bool {
	t.Helper()
	for cpu := range runtime.NumCPU() {
		if slot := lock(t, fmt.Sprint(kind, cpu), syscall.LOCK_NB); slot != nil {
			t.Cleanup(func() { unlock(slot) })
			return true
		}
	}
	return false
}

// idleCPUs waits for loadWindow, and returns how many CPUs were idle or ran niced processes
// meanwhile. Where Linux does not tell, all of them count as idle.
func idleCPUs() float64 {
	ticks := func() (idle, all float64) {
		var user, nice, system, none, iowait, irq, softirq float64
		text, _ := os.ReadFile("/proc/stat")
		_, _ = fmt.Sscanf(string(text), "cpu %f %f %f %f %f %f %f", &user, &nice, &system, &none, &iowait, &irq, &softirq)
		idle = nice + none + iowait
		return idle, idle + user + system + irq + softirq
	}
	idleBefore, allBefore := ticks()
	time.Sleep(loadWindow)
	idle, all := ticks()
	if all == allBefore {
		return float64(runtime.NumCPU())
	}
	return float64(runtime.NumCPU()) * (idle - idleBefore) / (all - allBefore)
}

// lock takes a lock that all of this user's test processes share. With syscall.LOCK_NB, it returns
// nil if the lock is held.
func lock(t testing.TB, name string, flags int) *os.File {
	t.Helper()
	file, err := os.OpenFile(filepath.Join(os.TempDir(), fmt.Sprintf("ursula-test-%d-%s.lock", os.Getuid(), name)), os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	for err = syscall.EINTR; err == syscall.EINTR; {
		err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|flags)
	}
	if err == nil {
		return file
	}
	file.Close()
	if err != syscall.EWOULDBLOCK {
		t.Fatalf("lock %s: %v", file.Name(), err)
	}
	return nil
}

// unlock is more than Close, because a process that is being started has a copy of the file.
func unlock(file *os.File) {
	_ = syscall.Flock(int(file.Fd()), syscall.LOCK_UN)
	file.Close()
}
