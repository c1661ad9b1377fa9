package bench

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Many creates many small streams, to measure what an idle stream costs the server.
type Many struct {
	Streams     int
	Payload     int // bytes of each stream
	Connections int // connections that create the streams; 0: a few
	// Revisit is how many streams then get two appends, one at a time: the first finds the stream
	// idle, the second active.
	Revisit int
}

// Name implements Workload.
func (m Many) Name() string { return "many" }

// Parameters implements Workload.
func (m Many) Parameters() []Parameter {
	return []Parameter{{"streams", strconv.Itoa(m.Streams)}, {"payload", strconv.Itoa(m.Payload)}}
}

// Run implements Workload. The streams stay: to remove them would cost more than the run.
func (m Many) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	run, body := runName(), make([]byte, m.Payload)
	rec := newRecorder()
	rec.open.Store(true)
	var created atomic.Int64
	quiet := progressWhile(ctx, func() { opts.progress("many %s: %d of %d", t.Name, created.Load(), m.Streams) })
	meter := startMeter(t)
	err := forEachOn(ctx, t, cmp.Or(m.Connections, setupConnections), m.Streams, func(c *conn, i int) error {
		start := time.Now()
		err := expect(c, request("PUT", c.host, t.streamPath(run, i), body, contentType(octets)))
		rec.done(i, time.Since(start))
		created.Add(1)
		return err
	})
	quiet()
	s := meter.read()
	if err != nil {
		return Result{}, fmt.Errorf("create %d streams on %s: %w", m.Streams, t.Name, err)
	}
	r := m.result(t, rec, s)
	if m.Revisit > 0 {
		err = m.revisit(ctx, t, run, &r)
	}
	return r, err
}

// revisit appends to random streams of the older half.
func (m Many) revisit(ctx context.Context, t Target, run string, r *Result) error {
	idle, active := newRecorder(), newRecorder()
	idle.open.Store(true)
	active.open.Store(true)
	n, body := min(m.Revisit, (m.Streams+1)/2), make([]byte, max(m.Payload, 1))
	stride := (m.Streams + 1) / 2 / n
	order := rand.Perm(n)
	err := forEachOn(ctx, t, 1, n, func(c *conn, i int) error {
		path := t.streamPath(run, order[i]*stride)
		for _, rec := range []*recorder{idle, active} {
			start := time.Now()
			if err := expect(c, request("POST", c.host, path, body, contentType(octets))); err != nil {
				return fmt.Errorf("append to %s on %s: %w", path, t.Name, err)
			}
			rec.done(i, time.Since(start))
		}
		return nil
	})
	first, _ := idle.totals()
	second, _ := active.totals()
	r.addLatencies("idle ", first)
	r.addLatencies("active ", second)
	return err
}

func (m Many) result(t Target, rec *recorder, s usageDelta) Result {
	hist, _ := rec.totals()
	r := newResult(m, t)
	r.add("throughput", float64(m.Streams)/s.elapsed.Seconds(), unitRate)
	r.addLatencies("create ", hist)
	r.addUsage(s, int64(m.Streams))
	if s.err == nil {
		r.addGrowth("server RSS per stream", s, m.Streams, m.Payload)
	}
	return r
}

// progressWhile calls say every second until stop.
func progressWhile(ctx context.Context, say func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var saying sync.WaitGroup
	saying.Go(func() { wait(ctx, math.MaxInt64, func(time.Duration) { say() }) })
	return func() {
		cancel()
		saying.Wait()
	}
}

// setupConnections is how many connections create and delete the streams of a run.
const setupConnections = 16

// forEach calls do for 0..n-1, spread over a few connections to the nodes in turn.
func forEach(ctx context.Context, t Target, n int, do func(c *conn, i int) error) error {
	return forEachOn(ctx, t, setupConnections, n, do)
}

func forEachOn(ctx context.Context, t Target, connections, n int, do func(c *conn, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	workers := min(n, connections)
	for w := range workers {
		group.Go(func() error {
			c, err := t.dial(ctx, w)
			if err != nil {
				return err
			}
			defer c.close()
			for i := w; i < n && ctx.Err() == nil; i += workers {
				if err := do(c, i); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	return group.Wait()
}

// createStreams makes streams 0..n-1 of a run.
func createStreams(ctx context.Context, t Target, run string, n int, mediaType string, body []byte) error {
	return forEach(ctx, t, n, func(c *conn, i int) error {
		return t.manage(ctx, c, "PUT", t.streamPath(run, i), body, contentType(mediaType))
	})
}

// deleteStreams deletes the streams of a run, best effort. Later runs use other names.
func deleteStreams(ctx context.Context, t Target, run string, n int) {
	ctx = context.WithoutCancel(ctx)
	_ = forEach(ctx, t, n, func(c *conn, i int) error {
		return t.manage(ctx, c, "DELETE", t.streamPath(run, i), nil)
	})
}

// expect exchanges a request that must succeed.
func expect(c *conn, req []byte) error {
	h, err := c.exchange(req)
	if err != nil {
		return err
	}
	if h.status/100 != 2 {
		line, _, _ := bytes.Cut(req, []byte("\r"))
		return fmt.Errorf("%.80q was answered %d", line, h.status)
	}
	return nil
}
