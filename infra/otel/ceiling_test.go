package otel

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"ursula/infra/otel/tracing"
)

// recorder has the spans of a telemetry.
type recorder struct {
	traces *tracing.Traces
	sent   *tracetest.InMemoryExporter
}

func (r recorder) Ended() []sdktrace.ReadOnlySpan {
	_ = r.traces.Flush(context.Background()) // fails only when its context ends
	return r.sent.GetSpans().Snapshots()
}

func (r recorder) Reset() {
	r.Ended()
	r.sent.Reset()
}

// limited returns a telemetry with a ceiling. It keeps its spans in memory, so that it can run in
// virtual time.
func limited(t *testing.T) (*Telemetry, recorder) {
	sent := tracetest.NewInMemoryExporter()
	telemetry := traced(t, tracing.Options{Exporter: sent, Ceiling: true})
	return telemetry, recorder{telemetry.traces, sent}
}

// exhaust uses up the shares of requests.
func exhaust(telemetry *Telemetry, spans recorder) {
	for range burst {
		ask(telemetry, http.MethodPost, "/", parent, http.StatusNoContent)
		ask(telemetry, http.MethodPost, "/", "", http.StatusNoContent)
	}
	spans.Reset()
}

func TestEachKindOfTraceHasAShareOfOneASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const seconds = 100
		telemetry, spans := limited(t)
		time.Sleep(time.Hour) // saves no more than a burst
		for range 2*seconds + 1 {
			ask(telemetry, http.MethodPost, "/", parent, http.StatusNoContent)
			ask(telemetry, http.MethodPut, "/", "", http.StatusNoContent)
			ask(telemetry, http.MethodHead, "/", unsampled, http.StatusNotFound)
			ask(telemetry, http.MethodGet, "/", unsampled, http.StatusServiceUnavailable)
			if _, flush := telemetry.Tracer().Begin(t.Context(), "flush", nil); flush != nil {
				flush.End(time.Now(), nil)
			}
			time.Sleep(time.Second / 2)
		}
		got := map[string]int{}
		for _, s := range spans.Ended() {
			got[s.Name()]++
		}
		for name, want := range map[string]int{"POST /plain": 50, "PUT /plain": 25, "GET /plain": 20, "flush": 5} {
			if got[name] != burst+want {
				t.Errorf("%d traces of %s, want %d", got[name], name, burst+want)
			}
		}
		if n := len(spans.Ended()); n != 4*burst+seconds {
			t.Errorf("%d traces in %d s: %v", n, seconds, got)
		}
	})
}

func TestSlowAndFailedRequestsGetASpanAfterwards(t *testing.T) {
	for _, row := range []struct {
		target string
		took   time.Duration
		status int // 0: aborted
		spans  int
	}{
		{"/", slow - 1, 204, 0}, {"/", slow, 204, 1}, {"/?live", time.Minute, 200, 0},
		{"/", 0, 429, 0}, {"/", 0, 500, 1}, {"/?live", time.Minute, 503, 1}, {"/", 0, 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			telemetry, spans := limited(t)
			exhaust(telemetry, spans)
			r, began := httptest.NewRequest(http.MethodGet, row.target, nil), time.Now()
			r.Header.Set("traceparent", parent)
			func() {
				defer func() { _ = recover() }()
				telemetry.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					time.Sleep(row.took)
					if row.status == 0 {
						panic(http.ErrAbortHandler)
					}
					w.WriteHeader(row.status)
				})).ServeHTTP(httptest.NewRecorder(), r)
			}()
			if len(spans.Ended()) != row.spans {
				t.Errorf("%+v: %d spans", row, len(spans.Ended()))
			}
			for _, s := range spans.Ended() {
				if !s.StartTime().Equal(began) || s.EndTime().Sub(began) != row.took || !s.Parent().IsRemote() {
					t.Errorf("%+v: from %v to %v, below %v", row, s.StartTime(), s.EndTime(), s.Parent())
				}
			}
		})
	}
}

func TestARequestThatALoopDeclinesPaysOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		telemetry, spans := limited(t)
		for range burst {
			askLoop(telemetry)
		}
		if n := len(spans.Ended()); n != burst {
			t.Errorf("%d traces, want %d", n, burst)
		}
	})
}

// TestOnlyTheFirstServerAppliesTheCeiling sends requests on by both ways that servers have.
func TestOnlyTheFirstServerAppliesTheCeiling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, near := limited(t)
		there, far := limited(t)
		exhaust(there, far)
		hop := there.Hop(http.NotFoundHandler())
		h := here.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			out := r.Clone(t.Context())
			here.Inject(r.Context(), out.Header)
			hop.ServeHTTP(w, out)
			if request := here.Tracer().Span(r.Context()); request != nil {
				_, call := there.Tracer().Continue(t.Context(), request.Context(), "call")
				call.End(time.Now(), nil)
			}
		}))
		for range 3 * burst {
			r := httptest.NewRequest(http.MethodPost, "/", nil)
			r.Header.Set("traceparent", parent)
			h.ServeHTTP(httptest.NewRecorder(), r)
		}
		if len(near.Ended()) != burst || len(far.Ended()) != 2*burst {
			t.Errorf("%d spans here and %d there, want %d and %d", len(near.Ended()), len(far.Ended()), burst, 2*burst)
		}
	})
}

// TestTheCeilingRefusesWithoutAllocating leaves out the measurement, which its callers allocate or
// reuse.
func TestTheCeilingRefusesWithoutAllocating(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		telemetry, spans := limited(t)
		exhaust(telemetry, spans)
		for _, header := range []http.Header{{}, {"Traceparent": {parent}}, {"Traceparent": {unsampled}}} {
			r, m := httptest.NewRequest(http.MethodPost, "/", nil), &measurement{status: http.StatusNoContent}
			r.Header = header
			if got := testing.AllocsPerRun(100, func() { m.begin(telemetry, r); m.end(telemetry) }); got > 0 {
				t.Errorf("%v: %v allocations", header, got)
			}
		}
	})
}
