package ask

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// ErrHung means that a disk has not answered within its timeout.
var ErrHung = errors.New("the disk does not answer")

const (
	// maxCalls bounds the threads and buffers that a hung disk holds.
	maxCalls = 32
	// bufferBytes is how much one call reads: 256 KiB of data, with room for its framing.
	bufferBytes = 260 << 10
)

// Disk runs uninterruptible calls on separate goroutines, so that their callers can time out. It
// may be used concurrently.
type Disk struct {
	timeout time.Duration
	calls   chan struct{} // one value for each call in progress
	overdue atomic.Int32  // calls in progress that have timed out
	buffers sync.Pool     // holds *[bufferBytes]byte
}

// NewDisk returns a Disk whose calls fail with ErrHung after the timeout.
func NewDisk(timeout time.Duration) *Disk {
	return &Disk{timeout: timeout, calls: make(chan struct{}, maxCalls), buffers: sync.Pool{New: func() any { return new([bufferBytes]byte) }}}
}

// Hung reports whether a call that has timed out is still in progress.
func (d *Disk) Hung() bool { return d.overdue.Load() > 0 }

// Do returns nil once call has returned. After an error, call may still run: the caller must not
// use what it writes.
func (d *Disk) Do(ctx context.Context, call func()) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	timeout := time.NewTimer(d.timeout)
	defer timeout.Stop()
	select {
	case d.calls <- struct{}{}:
	case <-timeout.C:
		return ErrHung
	case <-ctx.Done():
		return ctx.Err()
	}
	done := make(chan struct{})
	go func() {
		call()
		<-d.calls
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timeout.C:
	}
	d.overdue.Add(1)
	go func() {
		<-done
		d.overdue.Add(-1)
	}()
	return ErrHung
}

// ReadAt fills dst by calls of read, which has the contract of io.ReaderAt. read never gets dst,
// because it may go on writing after ReadAt has returned.
func (d *Disk) ReadAt(ctx context.Context, dst []byte, offset int64, read func([]byte, int64) (int, error)) (n int, err error) {
	for {
		var buffer *[bufferBytes]byte
		var got int
		var failure error
		length, at := min(len(dst)-n, bufferBytes), offset+int64(n)
		if err := d.Do(ctx, func() {
			buffer = d.buffers.Get().(*[bufferBytes]byte)
			got, failure = read(buffer[:length], at)
		}); err != nil {
			return n, err
		}
		n += copy(dst[n:], buffer[:got])
		d.buffers.Put(buffer)
		if failure != nil || n == len(dst) {
			return n, failure
		}
	}
}
