package httpapi

import (
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"ursula/core/httpapi/access"
)

var errRevoked = errors.New("the permission to read was revoked")

// revocable is a response that ends when its grant is revoked. It has until the policy's second
// call to finish by itself. After that its writes fail, also one that waits for the client.
type revocable struct {
	http.ResponseWriter
	hurry  func() // ends the wait of a live read; nil for other responses
	warned bool   // belongs to revoke
	cut    atomic.Bool
}

// untilRevoked returns w as a response that ends when the grant is revoked. A live read passes
// hurry, which must end its wait without blocking. The caller calls stop before its handler returns.
func untilRevoked(w http.ResponseWriter, grant access.Grant, hurry func()) (_ http.ResponseWriter, stop func()) {
	if grant.Watch == nil {
		return w, func() {}
	}
	r := &revocable{ResponseWriter: w, hurry: hurry}
	return r, grant.Watch(hurry != nil, r.revoke)
}

func (r *revocable) revoke() {
	switch {
	case r.warned:
		r.cut.Store(true)
		_ = http.NewResponseController(r.ResponseWriter).SetWriteDeadline(time.Unix(1, 0))
	case r.hurry != nil:
		r.hurry()
	}
	r.warned = true
}

// Write implements http.ResponseWriter.
func (r *revocable) Write(p []byte) (int, error) {
	if r.cut.Load() {
		return 0, errRevoked
	}
	return r.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (r *revocable) Unwrap() http.ResponseWriter { return r.ResponseWriter }

// grantedRead is granted for a read whose response may take long.
func (h *Handler) grantedRead(w http.ResponseWriter, r *http.Request, t target, serve func(http.ResponseWriter) error) error {
	grant, err := Ask(h.opts.Access, r, access.Read, string(t.name))
	if err != nil {
		return err
	}
	defer grant.End()
	w, stop := untilRevoked(w, grant, nil)
	defer stop()
	return serve(w)
}

// revoke is called by the policy. The first call makes the timer fire, so that the reader ends
// between two events. Later calls fail a send that waits for the client.
func (r *liveReader) revoke() {
	if !r.revoked.Swap(true) {
		r.timer.Reset(0)
	} else if stalled, ok := r.wire.(interrupter); ok {
		stalled.Interrupt()
	}
}
