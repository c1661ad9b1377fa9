package tracing

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/testtier"
)

// sentAfter reports whether one span is sent in time, if the collector gives its first request to
// fail and accepts the later ones.
func sentAfter(t *testing.T, fail http.HandlerFunc, limit time.Duration) bool {
	var failed atomic.Bool
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if !failed.Swap(true) {
			fail(w, r)
		}
	}))
	defer collector.Close()
	counts := new(Counts)
	traces, err := Open(Options{Endpoint: collector.URL, Sample: 1}, Routes{}, counts, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	defer traces.Close(context.Background())
	_, span := traces.Tracer().Begin(t.Context(), "flush", nil)
	span.End(time.Now(), nil)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	_ = traces.Flush(ctx)
	return counts.Sent.Load() == 1
}

// The collector has closed a connection while the process was suspended. A server has 2 s for its
// last spans, and a function has less.
func TestABrokenConnectionIsRetriedAtOnce(t *testing.T) {
	if !sentAfter(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 2*time.Second) {
		t.Error("the span was not sent within 2 s")
	}
}

// The reference gives a collector 30 s to accept spans.
func TestABusyCollectorHasThirtySeconds(t *testing.T) {
	testtier.Large(t)
	busy := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "11")
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	if !sentAfter(t, busy, sendTimeout) {
		t.Error("the span was dropped, although the collector was busy for only 11 s")
	}
}

func TestTheTimeoutLimitsOnlyOneAttempt(t *testing.T) {
	testtier.Large(t)
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "1000")
	silent := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	if !sentAfter(t, silent, sendTimeout) {
		t.Error("the span was dropped, although only the first attempt timed out")
	}
}
