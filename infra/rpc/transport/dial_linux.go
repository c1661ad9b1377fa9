package transport

import (
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"
)

// unacknowledgedMillis is TCP_USER_TIMEOUT: how long the kernel retransmits unacknowledged data.
// The default is 15 minutes.
const unacknowledgedMillis = 10_000

func limitUnacknowledged(_, _ string, raw syscall.RawConn) error {
	var failed error
	err := raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, unacknowledgedMillis)
	})
	if err == nil {
		err = failed
	}
	if err != nil {
		return fmt.Errorf("set TCP_USER_TIMEOUT: %w", err)
	}
	return nil
}
