package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// stallTimeout limits each wait for bytes of a response that are due.
const stallTimeout = 2 * time.Minute

var (
	errStalled = fmt.Errorf("the server has sent nothing for %v", stallTimeout)
	// errIdle is errStalled between two server-sent events. A server need not send heartbeats, so
	// the stream may just be idle.
	errIdle = fmt.Errorf("%w after an event", errStalled)
)

// exchange sends a request. It aborts with errStalled if the response body stalls, or the header of
// a read that is not live. Other headers have no timeout: the server holds a live read open, and a
// write may be slow to upload or to commit.
func (s *Stream) exchange(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	body := &watchedBody{ctx: ctx, cancel: cancel, timer: time.AfterFunc(stallTimeout, func() { cancel(errStalled) })}
	if req.Method != http.MethodGet && req.Method != http.MethodHead || req.URL.Query().Has("live") {
		body.timer.Stop()
	}
	resp, err := s.http.Do(req.WithContext(ctx))
	if err = body.waited(err); err != nil {
		cancel(nil)
		return nil, err
	}
	body.ReadCloser, resp.Body = resp.Body, body
	return resp, nil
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
