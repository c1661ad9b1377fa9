package tracing

import (
	"context"
	"log/slog"
	"net/http"
	"time"
)

// How long a function stays awake for its spans.
const (
	shortWait = 50 * time.Millisecond // wait if the collector is not known to answer
	// longWait applies if the collector is known to answer. It is enough for a new connection to
	// another continent.
	longWait = time.Second
)

// Function traces the requests of a process that is suspended between them, and so cannot send in
// the background.
type Function struct{ *Traces }

// OpenFunction is Open for such a process. It returns nil if nothing is traced.
func OpenFunction(o Options, routes Routes, log *slog.Logger) (*Function, error) {
	t, err := Open(o, routes, new(Counts), log)
	if t == nil {
		return nil, err
	}
	t.queue.probe()
	return &Function{t}, nil
}

// Handler traces the requests of next. A traced request names its span in traceparent, for the
// server that it may be forwarded to.
func (f *Function) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, status := time.Now(), 0 // aborted, unless next returns
		r, span := f.Begin(r, began)
		defer func() { f.Finish(span, r, status, time.Since(began), began) }()
		if span != nil {
			r.Header = r.Header.Clone()
			f.Inject(r.Context(), r.Header)
		}
		response := &statusWriter{w, http.StatusOK}
		next.ServeHTTP(response, r)
		status = response.status
	})
}

// Settle sends new spans before the process is suspended. An export that takes too long goes on
// when it next runs.
func (f *Function) Settle() {
	if !f.queue.takeDirty() {
		return
	}
	sent := make(chan error, 1)
	go func() { sent <- f.Flush(context.Background()) }()
	within := func(limit time.Duration) bool {
		select {
		case <-sent:
			return true
		case <-time.After(limit):
			return false
		}
	}
	if !within(shortWait) && f.queue.responsive.Load() && !within(longWait-shortWait) {
		f.queue.responsive.Store(false)
	}
}

// statusWriter remembers the status of a response.
type statusWriter struct {
	http.ResponseWriter
	status int
}

// WriteHeader implements http.ResponseWriter.
func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is how http.ResponseController finds the writer.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
