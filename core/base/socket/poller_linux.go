package socket

import (
	"cmp"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Poller reports new input on many sockets to one goroutine. It is edge-triggered: input that is
// left unread is not reported again. Only Wake may be called concurrently.
type Poller struct {
	epoll *epoll
	raw   syscall.RawConn
	ready []Event
	poll  func(uintptr) bool // bound once, to save an allocation for each wait
}

// NewPoller returns a Poller without sockets.
func NewPoller() (*Poller, error) {
	e, err := newEpoll()
	if err != nil {
		return nil, err
	}
	p := &Poller{epoll: e}
	p.poll = func(uintptr) bool { return len(p.Poll()) > 0 }
	p.raw, err = e.file.SyscallConn()
	if err == nil {
		// This fails if the runtime could not register the instance.
		err = e.file.SetReadDeadline(time.Time{})
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Add watches a socket until it is closed or removed. Input that it already has counts as new.
func (p *Poller) Add(socket syscall.RawConn, key uint32) (err error) {
	closed := socket.Control(func(fd uintptr) {
		err = unix.EpollCtl(p.epoll.fd, unix.EPOLL_CTL_ADD, int(fd),
			&unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLPRI | unix.EPOLLET, Fd: int32(key)})
	})
	return cmp.Or(closed, os.NewSyscallError("epoll_ctl", err))
}

// Remove stops watching a socket.
func (p *Poller) Remove(socket syscall.RawConn) {
	// Closing a socket removes it too.
	_ = socket.Control(func(fd uintptr) { p.epoll.remove(int32(fd)) })
}

// Poll returns some of the pending events without waiting. They are valid until the next Poll or
// Wait.
func (p *Poller) Poll() []Event {
	events := &p.epoll.events
	n, _, err := syscall.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(p.epoll.fd), uintptr(unsafe.Pointer(events)), uintptr(len(events)), 0, 0, 0)
	if err != 0 { // a call without a timeout is never interrupted
		panic(os.NewSyscallError("epoll_pwait", err))
	}
	p.ready = p.ready[:0]
	for _, e := range events[:n] {
		p.ready = append(p.ready, Event{Key: uint32(e.Fd), More: e.Events != unix.EPOLLIN})
	}
	return p.ready
}

// Wait is Poll, but blocks until there is an event. It returns none after Wake.
func (p *Poller) Wait() []Event {
	if p.raw.Read(p.poll) != nil {
		_ = p.epoll.file.SetReadDeadline(time.Time{})
		return nil
	}
	return p.ready
}

// Wake ends the current or the next Wait. It uses an expired deadline, which unlike an eventfd
// costs no system call.
func (p *Poller) Wake() { _ = p.epoll.file.SetReadDeadline(time.Unix(1, 0)) }

// Close releases the poller.
func (p *Poller) Close() { _ = p.epoll.file.Close() }
