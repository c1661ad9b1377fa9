package httpapi

import (
	"context"
	"net/http"
	"time"

	"ursula/core/httpapi/access"
)

// eventWire is a wire whose writes another goroutine can abort.
type eventWire interface {
	wire
	interrupter
}

// eventResponder opens SSE responses that are written by the goroutine of their request.
type eventResponder struct {
	tracker *requestTracker
	conns   *sseConns
}

// respond sends the response's headers and calls send, which writes the events. The context of that
// call ends when the client leaves or is dismissed, or the grant expires or is revoked.
func (e eventResponder) respond(w http.ResponseWriter, r *http.Request, grant *access.Grant, send func(context.Context, eventWire)) {
	liveCtx := e.tracker.beginLive()
	defer e.tracker.endLive()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(liveCtx, cancel)()
	if !grant.Until.IsZero() {
		defer time.AfterFunc(time.Until(grant.Until), cancel).Stop()
	}
	head := w.Header()
	head["Content-Type"], head["Cache-Control"], head["X-Accel-Buffering"] = eventStream, unstoredEvents, []string{"no"}
	zip := e.conns.negotiate(head, r)
	var to eventWire
	if takesRawWire(r) {
		switch raw, err := e.conns.hijack(w); {
		case err == nil:
			to = e.conns.watch(raw, cancel)
		case !isUnsupported(err):
			return
		}
	}
	if to == nil {
		served := serveWire(w)
		defer served.wait(r.Context())
		to = served
	}
	defer to.end()
	warned := false
	defer grant.Watch(true, func() {
		cancel()
		if warned {
			// An earlier call of this callback did not end the request, so a write is blocked.
			to.Interrupt()
		}
		warned = true
	})()
	send(ctx, zip.wrap(to))
	zip.finish()
}
