package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

const (
	// stallTimeout limits each wait for bytes of a response that are due, and for the connection to
	// take bytes of a request.
	stallTimeout = 2 * time.Minute

	// The last bytes that a connection has taken may still be in its buffers, where their progress
	// cannot be seen. Up to maxBuffered of them get the time that they need at slowestUpload.
	maxBuffered   = 4 << 20
	slowestUpload = 8 << 10 // bytes a second

	// smallUpload is the size up to which a body counts as taken at once. It is not wrapped, so
	// that net/http can send it in one write with the header.
	smallUpload = 64 << 10
)

var (
	errStalled = fmt.Errorf("the server has sent nothing for %v", stallTimeout)
	// errIdle is errStalled between two server-sent events. A server need not send heartbeats, so
	// the stream may just be idle.
	errIdle = fmt.Errorf("%w after an event", errStalled)
)

// exchange sends a request. It aborts with errStalled if the upload, the response's header or its
// body stalls. The header of a live read has no timeout, because the server may hold it back.
func (s *Stream) exchange(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	body := &watchedBody{ctx: ctx, cancel: cancel, timer: time.AfterFunc(stallTimeout, func() {
		s.stalled.Store(true)
		cancel(errStalled)
	})}
	req = req.WithContext(ctx)
	if s.stalled.Swap(false) {
		// An HTTP/2 connection outlives an aborted request, and may be dead. If other requests keep
		// it open, this one is the last that it gets.
		s.http.CloseIdleConnections()
		req.Close = true
	}
	sending := &upload{timer: body.timer}
	if req.URL.Query().Has("live") {
		body.timer.Stop()
	} else if req.Body != nil && req.Body != http.NoBody {
		sending.watch(req)
	}
	resp, err := s.http.Do(req)
	sending.end()
	if err = body.waited(err); err != nil {
		cancel(nil)
		return nil, err
	}
	body.ReadCloser, resp.Body = resp.Body, body
	return resp, nil
}

// upload restarts the timer of a request whenever the connection takes more of its body.
type upload struct {
	mu    sync.Mutex
	timer *time.Timer // nil once the response has begun, which the upload may outlast
	taken int64
}

func (u *upload) watch(req *http.Request) {
	if req.ContentLength > 0 && req.ContentLength <= smallUpload {
		u.took(int(req.ContentLength))
		return
	}
	req.Body = uploadBody{req.Body, u}
	if rewind := req.GetBody; rewind != nil {
		req.GetBody = func() (io.ReadCloser, error) {
			body, err := rewind()
			return uploadBody{body, u}, err
		}
	}
}

func (u *upload) took(n int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.taken += int64(n)
	if u.timer != nil {
		u.timer.Reset(stallTimeout + time.Duration(min(u.taken, maxBuffered)/slowestUpload)*time.Second)
	}
}

// suspend stops the timer until the next call of took.
func (u *upload) suspend() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.timer != nil {
		u.timer.Stop()
	}
}

func (u *upload) end() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.timer = nil
}

// uploadBody is a request body whose timer does not run during Read, so that a slow source causes
// no timeout.
type uploadBody struct {
	io.ReadCloser
	upload *upload
}

func (b uploadBody) Read(p []byte) (int, error) {
	b.upload.suspend()
	n, err := b.ReadCloser.Read(p)
	b.upload.took(n)
	return n, err
}

// watchedBody is a response body whose timer runs only during Read, so that a slow consumer causes
// no timeout.
type watchedBody struct {
	io.ReadCloser
	ctx    context.Context // the request's context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.timer.Reset(stallTimeout)
	n, err := b.ReadCloser.Read(p)
	return n, b.waited(err)
}

// waited stops the timer, and returns errStalled in place of the error that the timer has caused.
func (b *watchedBody) waited(err error) error {
	b.timer.Stop()
	if err != nil && err != io.EOF && context.Cause(b.ctx) == errStalled {
		return errStalled
	}
	return err
}

func (b *watchedBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
