package zerocopy

import (
	"io"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const supported = true

// detach drops the process's references to the memory pages. MADV_FREE would not do: a later write
// could still change pages that a socket is sending.
func detach(pages []byte) error { return unix.Madvise(pages, unix.MADV_DONTNEED) }

// pipeBytes is the capacity that a Pipe asks for. A smaller one only takes more system calls.
const pipeBytes = 512 << 10

// Pipe splices memory pages to a socket. It takes two file descriptors, and is not safe for
// concurrent use.
type Pipe struct {
	out, in int
	vectors []unix.Iovec
}

// NewPipe returns a Pipe, which the caller closes.
func NewPipe() (*Pipe, error) {
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return nil, os.NewSyscallError("pipe2", err)
	}
	_, _ = unix.FcntlInt(uintptr(fds[0]), unix.F_SETPIPE_SZ, pipeBytes)
	return &Pipe{out: fds[0], in: fds[1]}, nil
}

// Close discards the bytes that are still in the pipe. Call it once.
func (p *Pipe) Close() {
	_ = unix.Close(p.out)
	_ = unix.Close(p.in)
}

// Send writes parts to a non-blocking socket, within its write deadline, and returns how many bytes
// the socket took. It modifies the slice parts. After an error the Pipe must be closed; the caller
// may write the other bytes itself.
func (p *Pipe) Send(to syscall.RawConn, parts []Shared) (sent int, err error) {
	for len(parts) > 0 {
		n, err := p.fill(parts)
		if err != nil {
			return sent, err
		}
		n, err = p.empty(to, n)
		sent += n
		if err != nil {
			return sent, err
		}
		for len(parts) > 0 && n >= len(parts[0].bytes) {
			n, parts = n-len(parts[0].bytes), parts[1:]
		}
		if n > 0 {
			parts[0].bytes = parts[0].bytes[n:]
		}
	}
	return sent, nil
}

// fill puts as many bytes into the empty pipe as fit. The system calls here do not block, so they
// bypass the scheduler, like those of package socket.
func (p *Pipe) fill(parts []Shared) (int, error) {
	p.vectors = p.vectors[:0]
	for _, part := range parts {
		v := unix.Iovec{Base: unsafe.SliceData(part.bytes)}
		v.SetLen(len(part.bytes))
		p.vectors = append(p.vectors, v)
	}
	defer clear(p.vectors)
	n, _, errno := unix.RawSyscall6(unix.SYS_VMSPLICE,
		uintptr(p.in), uintptr(unsafe.Pointer(&p.vectors[0])), uintptr(len(p.vectors)), unix.SPLICE_F_NONBLOCK, 0, 0)
	if errno != 0 {
		return 0, os.NewSyscallError("vmsplice", errno)
	}
	return int(n), nil
}

// empty moves the size bytes that are in the pipe to the socket.
func (p *Pipe) empty(to syscall.RawConn, size int) (sent int, err error) {
	waited := to.Write(func(fd uintptr) (done bool) {
		for sent < size && err == nil {
			n, _, errno := unix.RawSyscall6(unix.SYS_SPLICE, uintptr(p.out), 0, fd, 0, uintptr(size-sent), unix.SPLICE_F_NONBLOCK)
			switch {
			case errno == unix.EAGAIN:
				return false
			case errno == unix.EINTR:
			case errno != 0:
				err = os.NewSyscallError("splice", errno)
			case n == 0:
				err = io.ErrNoProgress
			default:
				sent += int(n)
			}
		}
		return true
	})
	if waited != nil {
		return sent, waited
	}
	return sent, err
}
