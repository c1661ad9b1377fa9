package tracing

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"ursula/infra/otel/otlp"
)

// Counts has the numbers of exported and dropped spans.
type Counts struct{ Sent, Dropped atomic.Int64 }

// Observe registers the counts as metrics. They exist, and are 0, even if nothing is traced.
func (c *Counts) Observe(meter metric.Meter) error {
	sent, err := meter.Int64ObservableCounter("ursula.trace.spans.sent", metric.WithUnit("{span}"),
		metric.WithDescription("Spans that the collector accepted."))
	if err != nil {
		return err
	}
	dropped, err := meter.Int64ObservableCounter("ursula.trace.spans.dropped", metric.WithUnit("{span}"),
		metric.WithDescription("Spans lost because the collector was slow or unreachable, or refused them."))
	if err != nil {
		return err
	}
	_, err = meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		o.ObserveInt64(sent, c.Sent.Load())
		o.ObserveInt64(dropped, c.Dropped.Load())
		return nil
	}, sent, dropped)
	return err
}

// queue batches spans, and exports them sendAfter after the first one or once there are batchSize.
// The SDK's batch processor wakes a goroutine for each span, which costs more than the span
// (BenchmarkTracedAppend).
type queue struct {
	exporter sdktrace.SpanExporter
	counts   *Counts
	log      *slog.Logger
	due      *time.Timer // triggers the next export

	mu      sync.Mutex
	waiting []sdktrace.ReadOnlySpan
	sending int  // spans on their way to the collector
	closed  bool // further spans are dropped
	dirty   bool // see takeDirty

	exporting chan struct{} // holds a token while a batch is being sent
	failing   bool          // the last batch failed; guarded by exporting

	responsive atomic.Bool // the last export succeeded, or failed without a long wait
}

var _ sdktrace.SpanProcessor = (*queue)(nil)

func newQueue(exporter sdktrace.SpanExporter, counts *Counts, log *slog.Logger) *queue {
	q := &queue{exporter: exporter, counts: counts, log: log, exporting: make(chan struct{}, 1)}
	q.due = time.AfterFunc(sendAfter, func() { _ = q.ForceFlush(context.Background()) })
	return q
}

// OnStart implements sdktrace.SpanProcessor.
func (*queue) OnStart(context.Context, sdktrace.ReadWriteSpan) {}

// OnEnd queues or drops a span. It never waits for the collector.
func (q *queue) OnEnd(s sdktrace.ReadOnlySpan) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || len(q.waiting)+q.sending >= maxWaiting {
		q.counts.Dropped.Add(1)
		return
	}
	q.waiting, q.dirty = append(q.waiting, s), true
	switch len(q.waiting) {
	case 1:
		q.due.Reset(sendAfter)
	case batchSize:
		q.due.Reset(0)
	}
}

// ForceFlush exports the queued spans, after any export in progress. It fails only if ctx ends.
func (q *queue) ForceFlush(ctx context.Context) error {
	select {
	case q.exporting <- struct{}{}:
		defer func() { <-q.exporting }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if batch := q.take(); len(batch) > 0 {
		q.send(ctx, batch)
	}
	return ctx.Err()
}

func (q *queue) take() []sdktrace.ReadOnlySpan {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.waiting
	q.waiting, q.sending = nil, len(batch)
	return batch
}

// send gives a batch to the collector, counts it, and logs when the collector begins to fail.
func (q *queue) send(ctx context.Context, batch []sdktrace.ReadOnlySpan) {
	err := q.export(ctx, batch)
	q.mu.Lock()
	q.sending = 0
	q.mu.Unlock()
	switch {
	case err != nil:
		q.counts.Dropped.Add(int64(len(batch)))
		if !q.failing {
			q.log.Warn("traces: the collector takes no spans; they are dropped", "error", otlp.Failure(err))
		}
	default:
		q.counts.Sent.Add(int64(len(batch)))
		if q.failing {
			q.log.Info("traces: the collector takes spans again")
		}
	}
	q.failing = err != nil
}

func (q *queue) export(ctx context.Context, batch []sdktrace.ReadOnlySpan) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	began := time.Now()
	err := q.exporter.ExportSpans(ctx, batch)
	q.responsive.Store(err == nil || time.Since(began) < longWait)
	return err
}

// probe sends an empty batch in the background. It opens the connection and finds out whether the
// collector answers.
func (q *queue) probe() {
	q.exporting <- struct{}{}
	go func() {
		// A collector may refuse an empty batch and take others.
		_ = q.export(context.Background(), nil)
		<-q.exporting
	}()
}

// takeDirty reports whether a span has ended since the last call.
func (q *queue) takeDirty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	news := q.dirty
	q.dirty = false
	return news
}

// Shutdown exports the queued spans, and drops later ones.
func (q *queue) Shutdown(ctx context.Context) error {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.due.Stop()
	if err := q.ForceFlush(ctx); err != nil {
		return err
	}
	return q.exporter.Shutdown(ctx)
}
