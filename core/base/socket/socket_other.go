//go:build !linux || race

package socket

import "syscall"

// Read reads the available bytes into p. It returns 0 at the end of the stream, and syscall.EAGAIN
// if it would block. Unlike raw system calls, these are visible to the race detector.
func Read(fd uintptr, p []byte) (int, error) {
	return ignoringEINTR(func() (int, error) { return syscall.Read(int(fd), p) })
}

// Write writes as much of p as fits, or returns syscall.EAGAIN.
func Write(fd uintptr, p []byte) (int, error) {
	return ignoringEINTR(func() (int, error) { return syscall.Write(int(fd), p) })
}

func ignoringEINTR(call func() (int, error)) (int, error) {
	for {
		if n, err := call(); err != syscall.EINTR {
			return max(n, 0), err
		}
	}
}
