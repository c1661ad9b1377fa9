//go:build linux || darwin

package conns

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent is the number of bytes that the kernel buffers for a client in addition to
// those in flight. The default is 4 MiB: some hundred clients that do not read would
// use up the memory for all TCP connections of the machine. Also, a slow client would
// seem to read nothing for minutes, until a third of the buffer is free.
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
