package otel

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	sdk "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/exemplar"
	"go.opentelemetry.io/otel/sdk/resource"

	port "ursula/core/base/trace"
	"ursula/core/httpapi/problem"
	"ursula/infra/otel/otlp"
	"ursula/infra/otel/tracing"
)

// Options configure Telemetry. Snapshot, Routes and Logger are required.
type Options struct {
	// Snapshot returns the current statistics, or false if there are none yet, which omits their
	// metrics. It is called concurrently, once per scrape.
	Snapshot func() (Snapshot, bool)
	// Cluster is like Snapshot, for the cluster's statistics. It returns false on a standalone
	// node, and may be nil.
	Cluster func() (Cluster, bool)
	Edge    bool // this server is an edge, and omits the metrics that only nodes have
	Routes  tracing.Routes
	Logger  *slog.Logger // logs samples of refusals, and scrapes and collectors that fail
	Traces  tracing.Options
	// Push is how often metrics are sent to the collector of the traces; 0: never. Scrapes
	// work in any case.
	Push time.Duration
	// PushURL is where metrics go, if not below the endpoint of the traces.
	PushURL string
}

// Telemetry records and exports metrics and traces. All methods may be called concurrently.
type Telemetry struct {
	provider *sdk.MeterProvider
	scrape   http.Handler
	push     *push // nil: metrics are only scraped
	journal  *journal
	store    metric.Float64Histogram // durations of requests
	requests *requests
	refusals *problem.Tally
	spans    tracing.Counts
	traces   *tracing.Traces // nil: nothing is traced
}

// Open creates the instruments and starts the exporters.
func Open(o Options) (*Telemetry, error) {
	t := &Telemetry{requests: newRequests(o.Routes, time.Now()), refusals: problem.NewTally(o.Logger)}
	pull, err := newPull(t.requests, o.Logger)
	if err != nil {
		return nil, fmt.Errorf("open metrics exporter: %w", err)
	}
	t.scrape = pull.handler
	t.push, err = openPush(&o, t.requests, pull.process)
	if err != nil {
		return nil, err
	}
	t.provider, err = newProvider(o.Traces, pull.reader, t.push)
	if err != nil {
		return nil, err
	}
	if err := t.instrument(&o); err != nil {
		return nil, errors.Join(fmt.Errorf("create instruments: %w", err), t.Close(context.Background()))
	}
	t.traces, err = tracing.Open(o.Traces, o.Routes, &t.spans, o.Logger)
	if err != nil {
		return nil, errors.Join(err, t.Close(context.Background()))
	}
	return t, nil
}

// newProvider gives both readers the same metrics. Exemplars are disabled: they are unused, and
// would cost a clock read and memory for each measurement.
func newProvider(o tracing.Options, pull sdk.Reader, push *push) (*sdk.MeterProvider, error) {
	options := []sdk.Option{sdk.WithReader(pull), sdk.WithExemplarFilter(exemplar.AlwaysOffFilter)}
	if push == nil { // scrapes have no resource attributes
		return sdk.NewMeterProvider(append(options, sdk.WithResource(resource.Empty()))...), nil
	}
	about, err := otlp.Describe(context.Background(), o.Service, o.Instance)
	if err != nil {
		return nil, err
	}
	return sdk.NewMeterProvider(append(options, sdk.WithReader(push), sdk.WithResource(about))...), nil
}

func (t *Telemetry) instrument(o *Options) (err error) {
	meter := t.provider.Meter(otlp.Scope)
	t.journal, err = newJournal(meter)
	if err != nil {
		return err
	}
	t.store, err = newStore(meter)
	if err != nil {
		return err
	}
	if err := t.spans.Observe(meter); err != nil {
		return err
	}
	if err := observe(meter, refusalSeries(), func() (map[problem.Kind]int64, bool) { return t.refusals.Counts(), true }); err != nil {
		return err
	}
	if err := observe(meter, clusterCatalog(o.Edge), o.Cluster); err != nil {
		return err
	}
	return observe(meter, append(withoutLabels(catalog(o.Edge)), labelledSeries(o.Edge)...), o.Snapshot)
}

// Handler answers scrapes in the Prometheus text format.
func (t *Telemetry) Handler() http.Handler { return t.scrape }

// Durations returns the histogram of the requests with a route and method that were answered 2xx:
// the upper bounds of its buckets, and their counts since the start. The last bucket has no bound.
func (t *Telemetry) Durations(route int, method string) ([]time.Duration, []uint64) {
	return slices.Clone(bounds[:]), t.requests.cell(route, method, http.StatusOK).read().BucketCounts
}

// Tracer continues the traces that Middleware begins. It is nil if nothing is traced.
func (t *Telemetry) Tracer() port.Tracer { return t.traces.Tracer() }

// Synced records a journal write with its size and the time that write and sync
// took. It never waits.
func (t *Telemetry) Synced(bytes int, took time.Duration) { t.journal.synced(bytes, took) }

// Drain exports the queued spans and the final metrics, and stops tracing. What is unsent when ctx
// ends is lost.
func (t *Telemetry) Drain(ctx context.Context) error {
	return errors.Join(t.traces.Close(ctx), t.push.close(ctx))
}

// Close stops the exporters without flushing. Later scrapes fail.
func (t *Telemetry) Close(ctx context.Context) error {
	now, end := context.WithCancel(ctx)
	end()
	_, _ = t.traces.Close(now), t.push.close(now) // what Drain left is lost
	return t.provider.Shutdown(ctx)
}

// journal measures the writes of all shards' journals.
type journal struct {
	duration metric.Float64Histogram
	size     metric.Int64Histogram
}

func newJournal(meter metric.Meter) (*journal, error) {
	duration, err := meter.Float64Histogram("ursula.journal.sync.duration",
		metric.WithUnit("s"),
		metric.WithDescription("Time that one journal write took with its sync. An append waits for at least one."),
		metric.WithExplicitBucketBoundaries(50e-6, 100e-6, 150e-6, 200e-6, 300e-6, 500e-6,
			1e-3, 2e-3, 5e-3, 10e-3, 25e-3, 50e-3, 100e-3, 250e-3, 1))
	size, err2 := meter.Int64Histogram("ursula.journal.sync.size",
		metric.WithUnit(bytes),
		metric.WithDescription("Bytes that one sync made durable."),
		metric.WithExplicitBucketBoundaries(512, 1<<10, 4<<10, 16<<10, 64<<10, 256<<10, 1<<20, 4<<20, 16<<20))
	return &journal{duration, size}, errors.Join(err, err2)
}

func (j *journal) synced(bytes int, took time.Duration) {
	ctx := context.Background() // a sync belongs to all requests that wait for it
	j.duration.Record(ctx, took.Seconds())
	j.size.Record(ctx, int64(bytes))
}

// newStore creates the histogram of object store requests. Its buckets range from a page cache hit
// to an overloaded store.
func newStore(meter metric.Meter) (metric.Float64Histogram, error) {
	return meter.Float64Histogram("ursula.store.request.duration",
		metric.WithUnit("s"),
		metric.WithDescription("Time that a request to the object store took."),
		metric.WithExplicitBucketBoundaries(100e-6, 500e-6, 1e-3, 5e-3, 10e-3, 25e-3, 50e-3, 100e-3, 250e-3, 500e-3, 1, 5, 15, 60))
}

// RecordStoreRequest records the kind, duration and success of a request to the object store. It
// never blocks.
func (t *Telemetry) RecordStoreRequest(operation string, took time.Duration, done bool) {
	outcome := "done"
	if !done {
		outcome = "failed"
	}
	t.store.Record(context.Background(), took.Seconds(), metric.WithAttributeSet(attribute.NewSet(
		attribute.String("operation", operation), attribute.String("outcome", outcome),
	)))
}
