// Package writers runs clients that append continuously, and check that every acknowledged append
// is stored once and in order. After a 503 with Retry-After, or no response, they try the next
// server. Any other error status fails the test.
package writers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// Load is a set of running writers.
type Load struct {
	t       *testing.T
	writers []*writer
	stop    context.CancelFunc
	all     sync.WaitGroup
}

// writer appends numbered lines to a stream of its own, and reads them again now and then.
type writer struct {
	stream   string
	interval time.Duration
	servers  []*wire.Client
	at       int
	lines    atomic.Int64 // number of acknowledged lines
	retries  int
	err      error
	ended    atomic.Bool
}

// Start starts one writer for each list of servers. Each appends at the given interval.
func Start(t *testing.T, interval time.Duration, lists ...[]*wire.Client) *Load {
	ctx, cancel := context.WithCancel(t.Context())
	l := &Load{t: t, stop: cancel}
	for i, servers := range lists {
		w := &writer{stream: fmt.Sprintf("driven/%d", i), interval: interval, servers: servers, at: i % len(servers)}
		l.writers = append(l.writers, w)
		l.all.Go(func() { w.run(t.Context(), ctx.Done()) })
	}
	t.Cleanup(func() { cancel(); l.all.Wait() })
	return l
}

// AwaitProgress returns when each writer has an acknowledgement for an append that it began after
// the call.
func (l *Load) AwaitProgress() {
	l.t.Helper()
	for _, w := range l.writers {
		want := w.lines.Load() + 2
		harness.Until(l.t, w.stream+" grows", func() bool { return w.lines.Load() >= want || w.ended.Load() })
		if w.ended.Load() {
			l.t.Fatal(w.err)
		}
	}
}

func (w *writer) run(ctx context.Context, stop <-chan struct{}) {
	defer w.ended.Store(true)
	w.err = w.ask(ctx, func(ctx context.Context, c *wire.Client) (wire.Reply, error) { return c.Create(ctx, w.stream, nil) })
	tick := time.NewTicker(w.interval)
	defer tick.Stop()
	for w.err == nil {
		w.err = w.append(ctx)
		if w.err == nil && w.lines.Load()%20 == 0 {
			w.err = w.read(ctx)
		}
		select {
		case <-tick.C:
		case <-stop:
			return
		}
	}
}

func (w *writer) append(ctx context.Context) error {
	n := int(w.lines.Load())
	line := fmt.Appendf(nil, "line %d\n", n)
	err := w.ask(ctx, func(ctx context.Context, c *wire.Client) (wire.Reply, error) {
		return c.Append(ctx, w.stream, line, wire.Producer("writer", 0, n)...)
	})
	if err == nil {
		w.lines.Add(1)
	}
	return err
}

// read checks that the stream has every acknowledged line, once and in order.
func (w *writer) read(ctx context.Context) error {
	var want bytes.Buffer
	for i := range w.lines.Load() {
		fmt.Fprintf(&want, "line %d\n", i)
	}
	return w.ask(ctx, func(ctx context.Context, c *wire.Client) (wire.Reply, error) {
		reply, err := c.ReadAll(ctx, w.stream)
		if err == nil && reply.OK() && !bytes.Equal(reply.Body, want.Bytes()) {
			return wire.Reply{Status: http.StatusTeapot}, fmt.Errorf("%s has %d bytes of %d", w.stream, len(reply.Body), want.Len())
		}
		return reply, err
	})
}

// ask retries a request on each server in turn, until it succeeds, is rejected or times out.
func (w *writer) ask(ctx context.Context, send func(context.Context, *wire.Client) (wire.Reply, error)) error {
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
	for {
		reply, err := send(ctx, w.servers[w.at])
		switch {
		case err == nil && reply.OK():
			return nil
		case reply.Status == http.StatusTeapot:
			return err
		case err == nil && (reply.Status != http.StatusServiceUnavailable || reply.Header.Get("Retry-After") == ""):
			return fmt.Errorf("%s: refused with %v", w.stream, reply)
		case ctx.Err() != nil:
			return fmt.Errorf("%s: %w; the last answer: %v, %v", w.stream, ctx.Err(), reply, err)
		}
		w.retries++
		w.at = (w.at + 1) % len(w.servers)
		if w.retries%len(w.servers) == 0 {
			time.Sleep(w.interval / 2)
		}
	}
}

// Finish stops the writers, and checks that no request failed and no line is missing.
func (l *Load) Finish() {
	l.t.Helper()
	l.stop()
	l.all.Wait()
	for _, w := range l.writers {
		if err := errors.Join(w.err, w.read(l.t.Context())); err != nil {
			l.t.Error(err)
		}
		l.t.Logf("%s: %d lines, %d attempts repeated", w.stream, w.lines.Load(), w.retries)
	}
}
