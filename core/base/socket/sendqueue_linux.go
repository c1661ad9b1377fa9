package socket

import (
	"cmp"
	"syscall"

	"golang.org/x/sys/unix"
)

// SendQueue is the kernel's queue of the bytes that a TCP socket has not sent yet.
type SendQueue struct{ Socket syscall.RawConn }

// SetLimit sets the length at which writes block, and returns the previous limit.
func (q SendQueue) SetLimit(bytes int) (previous int, err error) {
	closed := q.Socket.Control(func(fd uintptr) {
		if previous, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT); err == nil {
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
		}
	})
	return previous, cmp.Or(closed, err)
}

// Len returns the length in bytes, or 0 if it is unknown.
func (q SendQueue) Len() (bytes int) {
	_ = q.Socket.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQNSD) })
	return bytes
}

// Wait returns when a write would not block, or with an error at the write deadline.
func (q SendQueue) Wait() error {
	return q.Socket.Write(func(fd uintptr) bool {
		for { // a poll that finds the queue full also makes the kernel report when it no longer is
			n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
			if err != unix.EINTR {
				return n != 0
			}
		}
	})
}
