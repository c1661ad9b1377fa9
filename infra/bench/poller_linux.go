package bench

import (
	"cmp"
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// poller waits for sockets without Go's scheduler. Its system calls are raw, so that no other
// thread wakes up to take over the processor.
type poller struct {
	epoll   int
	sockets []int
	events  [256]unix.EpollEvent
	keys    []int
}

func newPoller() (*poller, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	return &poller{epoll: epoll}, os.NewSyscallError("epoll_create1", err)
}

// add returns a copy of a TCP connection's socket, which the poller owns. The caller closes the
// connection.
func (p *poller) add(c net.Conn, key int) (fd int, err error) {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return 0, err
	}
	closed := raw.Control(func(of uintptr) { fd, err = unix.FcntlInt(of, unix.F_DUPFD_CLOEXEC, 0) })
	if err := cmp.Or(closed, os.NewSyscallError("fcntl", err)); err != nil {
		return 0, err
	}
	p.sockets = append(p.sockets, fd)
	return fd, os.NewSyscallError("epoll_ctl", unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(key)}))
}

// wait returns the keys of readable sockets, valid until the next call. It may return early with
// none.
func (p *poller) wait(limit time.Duration) ([]int, error) {
	timeout := unix.NsecToTimespec(int64(max(limit, 0)))
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT2, uintptr(p.epoll), uintptr(unsafe.Pointer(&p.events)), uintptr(len(p.events)), uintptr(unsafe.Pointer(&timeout)), 0, 0)
	if errno == unix.EINTR {
		return nil, nil
	}
	if errno != 0 {
		return nil, os.NewSyscallError("epoll_pwait2", errno)
	}
	p.keys = p.keys[:0]
	for _, e := range p.events[:n] {
		p.keys = append(p.keys, int(e.Fd))
	}
	return p.keys, nil
}

func (p *poller) close() {
	for _, fd := range append(p.sockets, p.epoll) {
		_ = unix.Close(fd)
	}
}

// sendNow and receiveNow transfer what they can without waiting, which may be nothing.
func sendNow(fd int, data []byte) (int, error)    { return transfer(unix.SYS_SENDTO, fd, data) }
func receiveNow(fd int, into []byte) (int, error) { return transfer(unix.SYS_RECVFROM, fd, into) }

func transfer(call uintptr, fd int, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT, 0, 0)
	switch {
	case errno == unix.EAGAIN:
		return 0, nil
	case errno != 0:
		return 0, errno
	case n == 0:
		return 0, io.ErrUnexpectedEOF
	}
	return int(n), nil
}
