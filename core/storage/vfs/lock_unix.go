//go:build unix

package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// flock locks the open file and not the process, so that two holders inside
// one process exclude each other too.
func flock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// lock is a file on which flock has succeeded.
type lock struct{ file *os.File }

// Close unlocks explicitly: a child process shares the open file, and so the lock, between fork and
// exec.
func (l lock) Close() error {
	return errors.Join(unix.Flock(int(l.file.Fd()), unix.LOCK_UN), l.file.Close())
}
