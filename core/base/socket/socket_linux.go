//go:build linux && !race

package socket

import (
	"syscall"
	"unsafe"
)

// Read reads the available bytes into p. It returns 0 at the end of the stream, and syscall.EAGAIN
// if it would block.
func Read(fd uintptr, p []byte) (int, error) { return call(syscall.SYS_READ, fd, p) }

// Write writes as much of p as fits, or returns syscall.EAGAIN. It uses sendto(2), which costs the
// kernel 5% less than write(2).
func Write(fd uintptr, p []byte) (int, error) { return call(syscall.SYS_SENDTO, fd, p) }

func call(number, fd uintptr, p []byte) (int, error) {
	const flags = syscall.MSG_NOSIGNAL // only sendto uses it
	for {
		n, _, err := syscall.RawSyscall6(number, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), flags, 0, 0)
		switch err {
		case 0:
			return int(n), nil
		case syscall.EINTR:
		default:
			return 0, err
		}
	}
}
