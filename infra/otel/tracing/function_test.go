package tracing

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"ursula/infra/otel/otlp"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// distant is an exporter that takes its time.
type distant struct{ delay, spans atomic.Int64 }

func (*distant) Shutdown(context.Context) error { return nil }

func (d *distant) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	select {
	case <-time.After(time.Duration(d.delay.Load())):
		d.spans.Add(int64(len(spans)))
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// invoker returns a function that handles a request, and reports how long the process then stays
// awake.
func invoker(t *testing.T, o Options) func(traceparent string) time.Duration {
	o.Ceiling = true
	f, err := OpenFunction(o, Routes{
		Names: []string{"all"}, Of: func(*http.Request) int { return 0 },
		Template: func(*http.Request) string { return "" }, Waits: func(*http.Request) bool { return false },
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close(context.Background()) })
	return func(traceparent string) time.Duration {
		r, began := httptest.NewRequest(http.MethodGet, "/", nil), time.Now()
		r.Header.Set("Traceparent", traceparent)
		f.Handler(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), r)
		f.Settle()
		return time.Since(began)
	}
}

func TestAFunctionWaitsOnlyForACollectorThatAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const far, never = 400 * time.Millisecond, time.Hour
		collector := new(distant)
		collector.delay.Store(int64(never))
		invoke := invoker(t, Options{Exporter: collector})
		for i, step := range []struct {
			pause, delay time.Duration
			traceparent  string
			want         time.Duration
		}{
			{0, never, parent, shortWait},
			{0, never, strings.TrimSuffix(parent, "1") + "0", 0},
			{time.Hour, never, parent, shortWait},
			{time.Hour, far, parent, shortWait},
			{time.Hour, far, parent, far},
			{0, never, parent, longWait},
			{0, never, parent, shortWait},
		} {
			time.Sleep(step.pause)
			collector.delay.Store(int64(step.delay))
			if got := invoke(step.traceparent); got != step.want {
				t.Errorf("step %d: awake for %v, want %v", i, got, step.want)
			}
		}
	})
}

func TestAFunctionSendsItsFirstTraceAndKeepsTheCeiling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		collector := new(distant)
		collector.delay.Store(int64(2 * shortWait))
		invoke := invoker(t, Options{Exporter: collector})
		time.Sleep(2 * shortWait) // the function starts
		for i := range int64(3 * burst) {
			invoke(parent)
			if collector.spans.Load() != min(i+1, burst) {
				t.Fatalf("%d spans after request %d", collector.spans.Load(), i)
			}
		}
	})
}

func TestABrokenConnectionLosesNoBatch(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if requests.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
	}))
	defer server.Close()
	c, err := openCollector(server.URL, otlp.Secret{})
	if err == nil {
		err = c.UploadTraces(t.Context(), nil)
	}
	if err != nil || requests.Load() != 2 {
		t.Errorf("%d requests, %v", requests.Load(), err)
	}
}
