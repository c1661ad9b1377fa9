package timerslack

import (
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	defaultSlack = 50_000    // nanoseconds
	wideSlack    = 4_000_000 // nanoseconds
)

// Widen re-executes the program with a timer slack of 4 ms and the same arguments, environment and
// PID. It returns only if that fails, or if the slack is not the default because the operator or an
// earlier Widen has set it. Call it before the program has any state.
func Widen() {
	runtime.LockOSThread() // the slack is per thread
	defer runtime.UnlockOSThread()
	if current() != defaultSlack {
		return
	}
	program, err := os.Executable()
	if err != nil || unix.Prctl(unix.PR_SET_TIMERSLACK, wideSlack, 0, 0, 0) != nil || current() != wideSlack {
		return // if prctl succeeds without effect, exec would loop forever
	}
	_ = syscall.Exec(program, os.Args, os.Environ())
}

// current is the slack of this thread in nanoseconds.
func current() int {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return -1
	}
	return slack
}
