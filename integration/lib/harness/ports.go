package harness

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// Address returns a TCP address on an IPv4 loopback host that belongs to the test until it ends.
// Connections are refused while nobody listens there, and servers may listen there repeatedly.
//
// A socket that is bound but does not listen holds the port. Linux gives such a port neither to
// an outgoing connection nor to a listener on port 0, but lets a listener with SO_REUSEADDR ask
// for it by number. Other systems do not allow that, so there the port is only known to have
// been free.
func Address(t testing.TB, host string) string {
	t.Helper()
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	syscall.CloseOnExec(fd)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatalf("reserve a port: %v", err)
	}
	if runtime.GOOS == "linux" {
		t.Cleanup(func() { syscall.Close(fd) })
	} else {
		defer syscall.Close(fd)
	}
	// The option is set after binding, so that the kernel chooses a port that nobody shares.
	err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: netip.MustParseAddr(host).As4()})
	bound, nameErr := syscall.Getsockname(fd)
	if err := errors.Join(err, nameErr, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)); err != nil {
		t.Fatalf("reserve a port of %s: %v", host, err)
	}
	return fmt.Sprintf("%s:%d", host, bound.(*syscall.SockaddrInet4).Port)
}

// Reserve waits until no other test uses a fixed address, and keeps it until the test ends. It is
// for addresses that stored data records. The port must be below the range from which the kernel
// chooses.
func Reserve(t testing.TB, address string) {
	t.Helper()
	file := lock(t, address, 0)
	t.Cleanup(func() { unlock(file) })
}

// releaseTimeout is how long Listen waits for an address that is in use.
const releaseTimeout = 10 * time.Second

// Listen listens at an address from Address. Close the listener with Unlisten.
//
// Only Linux can shut a listening socket down. On other systems, Listen therefore waits until the
// copies of the previous listener are closed.
func Listen(address string) (*net.TCPListener, error) {
	local := net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))
	deadline := time.Now().Add(releaseTimeout)
	for {
		listener, err := net.ListenTCP("tcp", local)
		if runtime.GOOS == "linux" || !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return listener, err
		}
		time.Sleep(time.Millisecond)
	}
}

// Unlisten closes listeners so that their addresses are free at once. Close alone is not enough:
// a process that another goroutine is starting has a copy of each socket until it runs its program.
func Unlisten(listeners ...*net.TCPListener) {
	for _, l := range listeners {
		if raw, err := l.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
		}
		l.Close()
	}
}

// activate listens at the addresses, and has cmd inherit the sockets as it would from systemd.
func activate(cmd *exec.Cmd, addresses []string) (sockets []*net.TCPListener, err error) {
	for _, address := range addresses {
		var file *os.File
		l, err := Listen(address)
		if err == nil {
			sockets = append(sockets, l)
			file, err = l.File()
		}
		if err != nil {
			Unlisten(sockets...)
			return nil, err
		}
		cmd.ExtraFiles = append(cmd.ExtraFiles, file)
	}
	// Only the new process knows its id, so a shell sets LISTEN_PID and becomes the server.
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", `LISTEN_PID=$$ exec "$@"`, "activate"}, cmd.Args...)
	cmd.Env = append(cmd.Env, fmt.Sprint("LISTEN_FDS=", len(sockets)))
	return sockets, nil
}
