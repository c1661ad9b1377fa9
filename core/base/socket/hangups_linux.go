package socket

import (
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Hangups detects connections that their peers have closed. One goroutine watches all of them, and
// runs only while there are any. The zero value is ready, and safe for concurrent use.
type Hangups struct {
	mu      sync.Mutex
	epoll   *epoll            // nil while nothing is watched
	watched map[int32]*Hangup // by descriptor
	number  int32             // number of the latest Hangup
}

// Hangup is a connection that is watched.
type Hangup struct {
	of     *Hangups
	fd     int32
	number int32 // guards against reuse of the descriptor
	notify func()
}

// Watch calls notify, on the shared goroutine, when the peer closes or half-closes the connection.
// A local close does not trigger it. The caller must call Forget. An error means that the system
// cannot watch this connection.
func (h *Hangups) Watch(raw syscall.RawConn, notify func()) (w *Hangup, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.epoll == nil {
		h.epoll, err = newEpoll()
		if err != nil {
			return nil, err
		}
		h.watched = make(map[int32]*Hangup)
		go h.run(h.epoll)
	}
	closed := raw.Control(func(fd uintptr) {
		h.number++
		w = &Hangup{of: h, fd: int32(fd), number: h.number, notify: notify}
		if err = h.epoll.add(w); err == nil {
			h.watched[w.fd] = w
		}
	})
	h.stopIfIdle()
	if closed != nil {
		err = closed
	}
	return w, err
}

// Forget ends the watch. It does not wait for a concurrent call of notify.
func (w *Hangup) Forget() {
	h := w.of
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.watched[w.fd] == w {
		h.epoll.remove(w.fd)
		delete(h.watched, w.fd)
		h.stopIfIdle()
	}
}

// stopIfIdle ends the goroutine if nothing is watched; h.mu is held.
func (h *Hangups) stopIfIdle() {
	if len(h.watched) == 0 {
		_ = h.epoll.file.Close()
		h.epoll = nil
	}
}

func (h *Hangups) run(e *epoll) {
	for {
		events, err := e.wait()
		if err != nil {
			return
		}
		for _, event := range events {
			if w := h.find(event.Fd); w != nil && w.number == event.Pad {
				w.notify()
			}
		}
	}
}

func (h *Hangups) find(fd int32) *Hangup {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.watched[fd]
}

// epoll is an epoll instance registered with the runtime's poller, so that waiting on it blocks no
// thread.
type epoll struct {
	fd     int
	file   *os.File
	events [128]unix.EpollEvent
}

func newEpoll() (*epoll, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil { // or the runtime would not wait for it
		return nil, os.NewSyscallError("fcntl", err)
	}
	return &epoll{fd: fd, file: os.NewFile(uintptr(fd), "epoll")}, nil
}

func (e *epoll) add(w *Hangup) error {
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(e.fd, unix.EPOLL_CTL_ADD, int(w.fd),
		&unix.EpollEvent{Events: unix.EPOLLRDHUP | unix.EPOLLONESHOT, Fd: w.fd, Pad: w.number}))
}

func (e *epoll) remove(fd int32) {
	_ = unix.EpollCtl(e.fd, unix.EPOLL_CTL_DEL, int(fd), nil) // fails only for one that is closed
}

// wait returns events, which are valid until the next call. It fails once the instance is closed.
func (e *epoll) wait() ([]unix.EpollEvent, error) {
	raw, err := e.file.SyscallConn()
	if err != nil {
		return nil, err
	}
	n := 0
	err = raw.Read(func(fd uintptr) bool {
		n, _ = unix.EpollWait(int(fd), e.events[:], 0)
		return n > 0
	})
	return e.events[:max(n, 0)], err
}
