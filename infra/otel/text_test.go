package otel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ursula/core/node"
	"ursula/infra/otel/oteltest"
	"ursula/infra/otel/otlp"
	"ursula/infra/otel/tracing"
	"ursula/infra/rpc/transport"
)

func TestInvalidTextLosesNoBatch(t *testing.T) {
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "zone=caf%E9")
	c := oteltest.Start(t)
	telemetry := opened(t, Options{
		Snapshot: func() (Snapshot, bool) { return Snapshot{Node: node.Stats{Streams: 7}}, true },
		Cluster:  func() (Cluster, bool) { return Cluster{Peers: []transport.PeerStatus{{ID: "\xff"}}}, true },
		Routes:   byQuery(),
		Logger:   discard(),
		Traces:   tracing.Options{Endpoint: c.URL(), Sample: 1},
		Push:     time.Hour,
	})
	ask(telemetry, "GET", "/good", "", 200)
	ask(telemetry, "GET", "/caf%E9?offset=\xe9", "", 200)
	_, failed := telemetry.Tracer().Begin(t.Context(), "name \xff", nil)
	failed.End(time.Now(), errors.New("status \xff"))
	drain(t, telemetry)
	spans := c.Spans()
	if len(spans) != 3 || spans[1].Attributes["url.path"] != "/caf\uFFFD" || spans[1].Attributes["url.query"] != "offset=\uFFFD" ||
		spans[2].Name != "name \uFFFD" {
		t.Errorf("spans %+v", spans)
	}
	came := c.WaitMetrics(func([]oteltest.Metric) bool { return true })
	if find(came, "ursula.streams").Value != 7 {
		t.Errorf("metrics %+v", came)
	}
}

func TestSpansHaveNoCredentialsAndABoundedSize(t *testing.T) {
	c := oteltest.Start(t)
	telemetry := traced(t, tracing.Options{Endpoint: c.URL(), Sample: 1})
	ask(telemetry, "GET", "/"+strings.Repeat("x", 60_000)+"?offset=-1&sig=SECRET&access_token=SECRET", "", 200)
	drain(t, telemetry)
	got := c.Spans()[0].Attributes
	if got["url.query"] != "offset=-1&sig=REDACTED&access_token=REDACTED" || len(got["url.path"]) != maxAttribute {
		t.Errorf("query %q, path of %d bytes", got["url.query"], len(got["url.path"]))
	}
}

func TestHeadersOfTheExporterAreNotLogged(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "Authorization: Bearer SECRET-1,SECRET 2=x,a=%SECRET-3,Key=Bearer%20SECRET-4")
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		http.Error(w, "unknown: "+r.Header.Get("Key")+", "+r.Header.Get("X-Team"), http.StatusUnauthorized)
	}))
	defer echo.Close()
	secret := otlp.Secret{Header: "X-Team", Read: func(context.Context) ([]byte, error) { return []byte("SECRET-5"), nil }}
	var said strings.Builder
	telemetry := opened(t, Options{
		Snapshot: func() (Snapshot, bool) { return Snapshot{}, false }, Routes: byQuery(),
		Logger: slog.New(slog.NewTextHandler(&said, nil)), Traces: tracing.Options{Endpoint: echo.URL, Sample: 1, Secret: secret}, Push: time.Hour,
	})
	ask(telemetry, "GET", "/", "", 200)
	drain(t, telemetry)
	log := said.String()
	if strings.Contains(log, "SECRET") || !strings.Contains(log, "name=value") || strings.Count(log, "unknown: Bearer REDACTED, REDACTED") != 2 {
		t.Errorf("the log is\n%s", log)
	}
}

func TestOptionsThatVariablesSet(t *testing.T) {
	for want, o := range map[string]tracing.Options{
		"[/sampled]":            {},
		"[]":                    {IgnoreParent: true},
		"[/sampled /unsampled]": {IgnoreParent: true, Sample: 1},
		"off []":                {Off: true, Sample: 1},
	} {
		c := oteltest.Start(t)
		o.URL = c.URL() + "/v1/traces"
		telemetry := traced(t, o)
		ask(telemetry, "GET", "/sampled", parent, 200)
		ask(telemetry, "GET", "/unsampled", unsampled, 200)
		drain(t, telemetry)
		var paths []string
		for _, s := range c.Spans() {
			paths = append(paths, s.Attributes["url.path"])
		}
		if got := fmt.Sprint(paths); got != strings.TrimPrefix(want, "off ") {
			t.Errorf("%+v: %s, want %s", o, got, want)
		}
	}
}
