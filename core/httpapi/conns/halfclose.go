package conns

import (
	"context"
	"net/http"
	"syscall"
	"time"
)

// brokenPoll is how often a half-closed connection is checked for whether it can still carry a
// response.
const brokenPoll = time.Second

type hangupKey struct{}

// AllowHalfClose wraps the handler of an http.Server that uses Context, so that a client may close
// its sending side after its request. net/http cancels an HTTP/1 request on a half-close. The
// wrapper cancels it only once the connection is reset, closed or displaced.
//
// A half-close is indistinguishable from a disconnect until the server writes. A handler that may
// wait indefinitely must therefore use OnHangup.
func AllowHalfClose(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hangup := r.Context()
		c := From(hangup)
		if c == nil || r.ProtoMajor != 1 {
			next.ServeHTTP(w, r)
			return
		}
		ctx, cancel := context.WithCancel(context.WithValue(context.WithoutCancel(hangup), hangupKey{}, hangup))
		defer cancel()
		defer context.AfterFunc(hangup, func() {
			defer cancel()
			for ctx.Err() == nil && !c.isBroken() {
				select {
				case <-ctx.Done():
				case <-time.After(brokenPoll):
				}
			}
		})()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// OnHangup is context.AfterFunc for a request's context, except that a half-close is enough to call
// f.
func OnHangup(ctx context.Context, f func()) (stop func() bool) {
	if hangup, ok := ctx.Value(hangupKey{}).(context.Context); ok {
		ctx = hangup
	}
	return context.AfterFunc(ctx, f)
}

// HasLeft takes a request's context, and reports whether the client is known to have gone: the
// request is cancelled, or its connection is reset or closed. A half-close does not count. An event
// loop does not cancel the requests of a broken connection, and AllowHalfClose may do so late.
func HasLeft(ctx context.Context) bool {
	c := From(ctx)
	return ctx.Err() != nil || c != nil && c.isBroken()
}

// isBroken reports whether the connection is displaced, closed or reset. A socket that was reset
// has no peer.
func (c *Conn) isBroken() bool {
	raw, err := c.SyscallConn()
	if err != nil || c.displaced.Load() {
		return true
	}
	closed := raw.Control(func(fd uintptr) { _, err = syscall.Getpeername(int(fd)) })
	return closed != nil || err != nil
}
