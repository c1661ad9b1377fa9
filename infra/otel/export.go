package otel

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/otlptranslator"
	bridge "go.opentelemetry.io/contrib/bridges/prometheus"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"ursula/infra/otel/otlp"
)

// maxScrapes bounds the scrapes under way; more are answered 503.
const maxScrapes = 4

// pull is the Prometheus exporter.
type pull struct {
	reader  sdk.Reader
	handler http.Handler
	process prometheus.Gatherer // metrics of the runtime, the process and the build
}

// newPull uses a private registry, because the default one is global. It omits scope labels, since
// there is only one scope.
func newPull(requests sdk.Producer, log *slog.Logger) (*pull, error) {
	registry := prometheus.NewRegistry()
	reader, err := exporter.New(
		exporter.WithRegisterer(registry),
		exporter.WithProducer(requests),
		exporter.WithTranslationStrategy(otlptranslator.UnderscoreEscapingWithSuffixes),
		exporter.WithoutScopeInfo(),
		exporter.WithoutTargetInfo(),
	)
	if err != nil {
		return nil, err
	}
	process, err := newProcess()
	if err != nil {
		return nil, err
	}
	return &pull{reader, promhttp.HandlerFor(prometheus.Gatherers{registry, process}, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(log.Handler(), slog.LevelWarn),
		MaxRequestsInFlight: maxScrapes,
	}), process}, nil
}

// newProcess registers the standard Prometheus metrics of the Go runtime, the process and the
// build. OpenTelemetry's equivalents have other names, which common dashboards do not use.
func newProcess() (*prometheus.Registry, error) {
	registry := prometheus.NewRegistry()
	for _, c := range []prometheus.Collector{
		collectors.NewGoCollector(collectors.WithGoCollectorRuntimeMetrics(
			collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/sched/latencies:seconds$`)})),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collectors.NewBuildInfoCollector(),
	} {
		if err := registry.Register(c); err != nil {
			return nil, err
		}
	}
	return registry, nil
}

// push is the reader that sends all metrics to the collector at an interval; nil sends none.
type push struct {
	*sdk.PeriodicReader
	exporter *pushExporter
}

// openPush starts the periodic export, which includes the metrics of process. The collector need
// not be reachable yet.
func openPush(o *Options, requests sdk.Producer, process prometheus.Gatherer) (*push, error) {
	url := otlp.SignalURL(o.PushURL, o.Traces.Endpoint, "/v1/metrics")
	if url == "" || o.Push <= 0 {
		return nil, nil
	}
	otlp.RouteSDKLog(o.Logger)
	client, err := otlp.NewClient(otlp.Metrics, o.Traces.Secret, func(headers map[string]string) (*otlpmetrichttp.Exporter, error) {
		return otlpmetrichttp.New(context.Background(),
			otlpmetrichttp.WithEndpointURL(url),
			otlpmetrichttp.WithHeaders(headers),
			otlpmetrichttp.WithHTTPClient(otlp.HTTPClient(otlp.Metrics)),
		)
	})
	if err != nil {
		return nil, fmt.Errorf("open metrics exporter: %w", err)
	}
	p := &push{exporter: &pushExporter{Exporter: client.Current(), client: client, log: o.Logger}}
	p.PeriodicReader = sdk.NewPeriodicReader(p.exporter, sdk.WithInterval(o.Push), sdk.WithProducer(requests),
		sdk.WithProducer(bridge.NewMetricProducer(bridge.WithGatherer(process))))
	return p, nil
}

// close exports the metrics a last time, unless ctx ends first.
func (p *push) close(ctx context.Context) error {
	if p == nil || p.exporter.closed.Load() {
		return nil
	}
	defer p.exporter.closed.Store(true)
	return p.ForceFlush(ctx)
}

// pushExporter logs when exports start to fail and when they recover. The SDK does not call it
// concurrently.
type pushExporter struct {
	*otlpmetrichttp.Exporter // client's initial exporter, for the methods that send nothing

	client  *otlp.Client[*otlpmetrichttp.Exporter]
	log     *slog.Logger
	failing bool
	closed  atomic.Bool // the final export is done
}

// Export sends metrics. It logs an error instead of returning it, because the SDK would write it to
// standard error.
func (p *pushExporter) Export(ctx context.Context, m *metricdata.ResourceMetrics) error {
	if p.closed.Load() {
		return nil
	}
	err := p.client.Send(ctx, func(e *otlpmetrichttp.Exporter) error { return e.Export(ctx, m) })
	switch {
	case err != nil && !p.failing:
		p.log.Warn("metrics: the collector takes none; scrapes still work", "error", otlp.Failure(err))
	case err == nil && p.failing:
		p.log.Info("metrics: the collector takes them again")
	}
	p.failing = err != nil
	return nil
}
