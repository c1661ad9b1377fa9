package otel

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/core/node"
	"ursula/infra/otel/oteltest"
	"ursula/infra/otel/tracing"
	"ursula/integration/lib/testtier"
)

// pushing opens a telemetry that sends its metrics, by default only at the end.
func pushing(t *testing.T, c *oteltest.Collector, every time.Duration, log *slog.Logger) *Telemetry {
	t.Helper()
	return opened(t, Options{
		Snapshot: func() (Snapshot, bool) { return Snapshot{Node: node.Stats{Streams: 7}}, true }, Routes: byQuery(), Logger: log,
		Traces: tracing.Options{Endpoint: c.URL(), Instance: "n1"}, Push: every,
	})
}

func find(came []oteltest.Metric, name string) (m oteltest.Metric) {
	if i := slices.IndexFunc(came, func(m oteltest.Metric) bool { return m.Name == name }); i >= 0 {
		m = came[i]
	}
	return m
}

// TestMetricsArePushed: a report has all that a scrape has, and says whose it is.
func TestMetricsArePushed(t *testing.T) {
	c := oteltest.Start(t)
	telemetry := pushing(t, c, time.Millisecond, discard())
	telemetry.Synced(4096, time.Millisecond)
	ask(telemetry, http.MethodPost, "/", "", 204)
	names := []string{"ursula.streams", "ursula.http.request.duration", "ursula.journal.sync.size", "go_goroutines"}
	came := c.WaitMetrics(func(came []oteltest.Metric) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return find(came, name).Value == 0 })
	})
	if m := find(came, "ursula.streams"); m.Value != 7 || m.Service != "ursula" || m.Instance != "n1" {
		t.Errorf("streams %+v", m)
	}
	if m := find(came, "ursula.http.request.duration"); m.Attributes["method"] != "POST" {
		t.Errorf("requests %+v", m)
	}
}

// TestTheLastMetrics are sent when the server drains, and none after that.
func TestTheLastMetrics(t *testing.T) {
	c := oteltest.Start(t)
	telemetry := pushing(t, c, time.Hour, discard())
	drain(t, telemetry)
	came := c.WaitMetrics(func([]oteltest.Metric) bool { return true })
	if find(came, "ursula.streams").Value != 7 {
		t.Errorf("%d metrics", len(came))
	}
	if err := telemetry.push.ForceFlush(t.Context()); err != nil {
		t.Error(err)
	}
	if after := c.WaitMetrics(func([]oteltest.Metric) bool { return true }); len(after) != len(came) {
		t.Errorf("%d more metrics after the last", len(after)-len(came))
	}
}

// TestACollectorWithoutMetrics is logged once, until it takes them.
func TestACollectorWithoutMetrics(t *testing.T) {
	var said strings.Builder
	c := oteltest.Start(t)
	telemetry := pushing(t, c, time.Hour, slog.New(slog.NewTextHandler(&said, nil)))
	for _, status := range []int{http.StatusNotFound, http.StatusNotFound, http.StatusOK} {
		c.Refuse(status)
		if err := telemetry.push.ForceFlush(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if warned, back := strings.Count(said.String(), "takes none"), strings.Count(said.String(), "again"); warned != 1 || back != 1 {
		t.Errorf("logged:\n%s", &said)
	}
}

func TestAPushWaitsLongerThanTheTimeoutOfAnAttempt(t *testing.T) {
	testtier.Large(t)
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "1000") // the first retry comes after 2.5 s or more
	c := oteltest.Start(t)
	c.Hang()
	telemetry := pushing(t, c, time.Hour, discard())
	go func() {
		c.WaitCanceled()
		c.Resume()
	}()
	drain(t, telemetry)
	if came := c.WaitMetrics(func([]oteltest.Metric) bool { return true }); len(came) == 0 {
		t.Error("the push was not retried")
	}
}

// The last spans and the last push share the time of a shutdown.
func TestTheLastMetricsAreSentWithoutACollectorOfTraces(t *testing.T) {
	absent := httptest.NewServer(nil)
	absent.Close()
	c := oteltest.Start(t)
	telemetry := opened(t, Options{
		Snapshot: func() (Snapshot, bool) { return Snapshot{}, true }, Routes: byQuery(), Logger: discard(),
		Traces: tracing.Options{Endpoint: c.URL(), URL: absent.URL, Sample: 1}, Push: time.Hour,
	})
	ask(telemetry, http.MethodPost, "/", "", 204)
	// Retries of the span would take 30 s.
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := telemetry.Drain(ctx); err != nil {
		t.Error(err)
	}
	if came := c.WaitMetrics(func([]oteltest.Metric) bool { return true }); len(came) == 0 {
		t.Error("the last push is missing")
	}
}
