//go:build linux || darwin

package conns

import (
	"net"

	"golang.org/x/sys/unix"
)

// maxUnsent limits the bytes that the kernel buffers for a client but has not sent yet. The
// kernel's default of 4 MiB is too high for two reasons:
//   - a few hundred clients that do not read would use up the TCP memory of the whole machine;
//   - a blocked write resumes only when a third of the buffer is free. A slow client could take
//     minutes to read that much, and the server would wrongly conclude that the client has stopped
//     reading.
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
