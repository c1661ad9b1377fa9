package streamappend

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
)

// maxRecorded limits the recorded input that is kept in memory.
const maxRecorded = 256 << 20

// recorder keeps what has been read of an input, so that it can be sent again. It reads only as
// much as its readers ask for. If it cannot keep more, the reader that is ahead still gets the
// rest.
type recorder struct {
	in io.Reader
	// broken is set once the input cannot be read again in full.
	broken atomic.Bool

	mu      sync.Mutex // held while reading in, which the HTTP client may do after the response
	kept    spool
	read    int64 // bytes read from in
	readErr error // from in; io.EOF at its end
	keepErr error // why kept was dropped
}

func newRecorder(in io.Reader) *recorder { return &recorder{in: in, kept: spool{memory: maxRecorded}} }

// open returns a reader of the whole input.
func (r *recorder) open() io.Reader { return &replay{recorder: r} }

// openLast is open for the last reader, for which nothing more is recorded.
func (r *recorder) openLast() io.Reader { return &replay{recorder: r, last: true} }

// replay is a position in the input of a recorder.
type replay struct {
	*recorder
	offset int64
	last   bool
}

func (r *replay) Read(p []byte) (n int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.offset < r.kept.size:
		n, err = r.kept.ReadAt(p[:min(int64(len(p)), r.kept.size-r.offset)], r.offset)
	case r.offset < r.read:
		err = fmt.Errorf("the input cannot be sent again: %w", r.keepErr)
	case r.readErr != nil:
		err = r.readErr
	default:
		n, err = r.readMore(p)
	}
	r.offset += int64(n)
	return n, err
}

var errReplaced = errors.New("the request has been given up")

func (r *replay) readMore(p []byte) (n int, err error) {
	n, r.readErr = r.in.Read(p)
	r.read += int64(n)
	if r.keepErr == nil && r.last {
		r.keepErr = errReplaced
	}
	if r.keepErr == nil {
		r.keepErr = r.kept.add(p[:n])
	}
	if r.keepErr != nil {
		r.kept = spool{}
	}
	if r.keepErr != nil || r.readErr != nil && !errors.Is(r.readErr, io.EOF) {
		r.broken.Store(true)
	}
	return n, r.readErr
}

// attempt is the body of a request that can be given up before its end.
type attempt struct {
	in io.Reader

	mu             sync.Mutex
	ended, stopped bool
}

func (a *attempt) Read(p []byte) (int, error) {
	n, err := a.in.Read(p)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped {
		return 0, errReplaced
	}
	a.ended = errors.Is(err, io.EOF)
	return n, err
}

// stop reports whether the request has reached the end of its body. If not, it never will, so no
// server has stored it.
func (a *attempt) stop() (ended bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped = true
	return a.ended
}
