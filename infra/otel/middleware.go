package otel

import (
	"net/http"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"ursula/core/httpapi/async"
	"ursula/core/httpapi/problem"
)

// Middleware counts, times and traces the requests to next. It does not alter requests or
// responses.
//
// A request is counted when next returns or panics; a panic aborts the response. A hijacked
// connection counts as 200.
func (t *Telemetry) Middleware(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m := &measurement{ResponseWriter: w}
		m.begin(t, r)
		defer m.end(t)
		next.ServeHTTP(m, m.request)
		m.defaultStatus()
	})
}

// Async is Middleware for an event loop.
func (t *Telemetry) Async(next async.Handler) async.Handler {
	return &measuredLoop{Handler: next, telemetry: t}
}

type measuredLoop struct {
	async.Handler
	telemetry *Telemetry
	free      sync.Pool // pool of *measuredResponder
}

// Prepare implements async.Handler. A request that is declined is left to Middleware.
func (l *measuredLoop) Prepare(response http.Header, r async.Request) async.Responder {
	m, ok := l.free.Get().(*measuredResponder)
	if !ok {
		m = &measuredResponder{loop: l}
	}
	m.begin(l.telemetry, r.HTTP)
	r.HTTP = m.request
	m.next = l.Handler.Prepare(response, r)
	if m.next == nil {
		l.telemetry.traces.Abandon(m.span, m.request)
		m.release()
		return nil
	}
	return m
}

type measuredResponder struct {
	measurement
	loop *measuredLoop
	next async.Responder
}

// Respond implements async.Responder.
func (m *measuredResponder) Respond(w http.ResponseWriter) {
	defer m.release()
	defer m.end(m.loop.telemetry)
	m.ResponseWriter = w
	m.next.Respond(&m.measurement)
	m.defaultStatus()
}

func (m *measuredResponder) release() {
	*m = measuredResponder{loop: m.loop}
	m.loop.free.Put(m)
}

// measurement is the ResponseWriter of a timed request. It records the status, 0 if none was sent.
// Optional interfaces are available through http.ResponseController.
type measurement struct {
	http.ResponseWriter
	status  int
	refusal *problem.Refusal // nil unless the request is refused
	request *http.Request
	span    trace.Span // nil unless the request is traced
	began   time.Time
}

func (m *measurement) begin(t *Telemetry, r *http.Request) {
	m.began = time.Now()
	m.request, m.span = t.traces.Begin(r, m.began)
}

func (m *measurement) end(t *Telemetry) {
	took := time.Since(m.began)
	t.requests.record(m.request, m.status, took)
	m.countRefusal(t)
	t.traces.Finish(m.span, m.request, m.status, took, m.began)
}

// WriteHeader records the first status that is not 1xx.
func (m *measurement) WriteHeader(status int) {
	if m.status == 0 && status >= http.StatusOK {
		m.status = status
	}
	m.ResponseWriter.WriteHeader(status)
}

// Write sends 200 unless a status was sent.
func (m *measurement) Write(p []byte) (int, error) {
	m.defaultStatus()
	if m.status >= http.StatusBadRequest && m.refusal == nil {
		m.Refused(problem.Relayed(m.status, p))
	}
	return m.ResponseWriter.Write(p)
}

// defaultStatus records the status that net/http sends if the handler sets none.
func (m *measurement) defaultStatus() {
	if m.status == 0 {
		m.status = http.StatusOK
	}
}

// Unwrap is how http.ResponseController finds the writer.
func (m *measurement) Unwrap() http.ResponseWriter { return m.ResponseWriter }
