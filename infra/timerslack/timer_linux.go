package timerslack

import (
	"cmp"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Timer is a timerfd. Go's timers wait in epoll, whose timeout has whole milliseconds and is
// extended by the process's timer slack of 4 ms. A timerfd has neither fault.
type Timer struct{ file *os.File }

// NewTimer returns a timer for one goroutine at a time.
func NewTimer() (Timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return Timer{}, os.NewSyscallError("timerfd_create", err)
	}
	return Timer{os.NewFile(uintptr(fd), "timerfd")}, nil
}

// SleepUntil returns at the deadline, or with an error when the timer is closed.
func (t Timer) SleepUntil(deadline time.Time) error {
	raw, err := t.file.SyscallConn()
	if err != nil {
		return err
	}
	// Setting a timerfd clears its expirations, so it never has to be read.
	closed := raw.Read(func(fd uintptr) (done bool) {
		left := time.Until(deadline)
		if left <= 0 {
			return true
		}
		err = unix.TimerfdSettime(int(fd), 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil)
		return err != nil
	})
	return cmp.Or(closed, os.NewSyscallError("timerfd_settime", err))
}

// Close releases the timer.
func (t Timer) Close() { _ = t.file.Close() }
