//go:build linux || darwin

package conns

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent is the number of bytes that the kernel buffers for a client in addition to those in flight. With the
// kernel's default of 4 MiB, a few hundred clients that do not read would use up the memory for all TCP connections of
// the machine. Also, a blocked write resumes only when a third of the buffer is free, so a slow client would seem to
// read nothing for minutes.
const maxUnsent = 128 << 10

func boundUnsent(c *net.TCPConn) {
	raw, err := c.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
	})
}
