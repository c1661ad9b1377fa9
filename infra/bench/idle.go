package bench

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// Idle holds SSE subscribers on a stream to which nobody writes, to see what waiting
// costs the server.
type Idle struct {
	Subscribers int // 0 measures a server without clients
}

// Name implements Workload.
func (w Idle) Name() string { return "idle" }

// Parameters implements Workload.
func (w Idle) Parameters() []Parameter {
	return []Parameter{{"subscribers", strconv.Itoa(w.Subscribers)}}
}

// Run implements Workload.
func (w Idle) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	run := runName()
	if err := createStreams(ctx, t, run, 1, "text/plain", nil); err != nil {
		return Result{}, fmt.Errorf("create a stream on %s: %w", t.Name, err)
	}
	defer deleteStreams(ctx, t, run, 1)
	before := startMeter(t)
	subs, err := subscribeAll(ctx, t, run, w.Subscribers, func(n int) { opts.progress("idle %s: %d subscribed", t.Name, n) })
	if err != nil {
		return Result{}, err
	}
	rec := newRecorder()
	stop := drainAll(subs, rec)
	s := measure(ctx, t, opts, "idle "+t.Name, rec)
	stop()
	s.rssBefore = residentOf(before.server)
	return w.result(t, rec, s), ctx.Err()
}

func (w Idle) result(t Target, rec *recorder, s usageDelta) Result {
	_, errors := rec.totals()
	r := newResult(w, t)
	r.Errors = errors
	if s.err == nil {
		if w.Subscribers > 0 {
			r.addGrowth("server RSS per subscriber", s, w.Subscribers, 0)
		}
		r.add("server CPU in all", float64(s.server)/float64(time.Millisecond), unitMillis)
	}
	r.addServer(s)
	return r
}

// drainAll reads what subscribers are sent, such as heartbeats, until stop. A connection
// that ends before is an error.
func drainAll(subs []*subscriber, rec *recorder) (stop func()) {
	var ending atomic.Bool
	var wg sync.WaitGroup
	for i, s := range subs {
		wg.Go(func() {
			for {
				if _, err := s.line(); err != nil {
					if !ending.Load() {
						rec.fail(i, "subscriber: "+err.Error())
					}
					return
				}
			}
		})
	}
	return func() {
		ending.Store(true)
		closeAll(subs)
		wg.Wait()
	}
}

// failoverLoad runs the clients of Failover: one retrying writer per stream, and the readers of
// history.
type failoverLoad struct {
	appends, reads, outages *recorder
	repeated                atomic.Int64 // requests that were sent once more
	notes                   []string
	kill                    atomic.Pointer[kill] // the latest; nil before the first
	cancel                  context.CancelFunc
	wg                      sync.WaitGroup
}

// kill tracks the outage after a node is killed, until every writer has succeeded again.
type kill struct {
	at        time.Time
	remaining atomic.Int64  // writers without an append begun and accepted since
	over      chan struct{} // closed when remaining reaches 0
}

func newKill(at time.Time, writers int) *kill {
	k := &kill{at: at, over: make(chan struct{})}
	k.remaining.Store(int64(writers))
	return k
}

func (k *kill) writerRecovered() {
	if k.remaining.Add(-1) == 0 {
		close(k.over)
	}
}

func (f Failover) start(ctx context.Context, t Target, run string, history historyStreams) *failoverLoad {
	ctx, cancel := context.WithCancel(ctx)
	c := &failoverLoad{appends: newRecorder(), reads: newRecorder(), outages: newRecorder(), cancel: cancel}
	payload := bytes.Repeat([]byte("x"), f.Payload)
	fields := append(producerFields("bench"), contentType(octets))
	for i := range f.Streams {
		call := newCall(t, "POST", t.streamPath(run, i), payload, fields...).numbered()
		c.wg.Go(func() { c.write(ctx, newRetryClient(t, &c.repeated), i, call, f.Pause) })
	}
	for i := range f.Readers {
		c.wg.Go(func() { c.read(ctx, newRetryClient(t, &c.repeated), i, history) })
	}
	return c
}

func (c *failoverLoad) open() {
	c.appends.open.Store(true)
	c.reads.open.Store(true)
	c.outages.open.Store(true)
}

func (c *failoverLoad) stop() {
	c.cancel()
	c.wg.Wait()
}

// write appends until ctx ends. The first successful attempt that began after a kill marks this
// writer as recovered.
func (c *failoverLoad) write(ctx context.Context, p *retryClient, id int, call *call, pause time.Duration) {
	defer p.close()
	var last *kill
	for ctx.Err() == nil {
		start := time.Now()
		begun, err := p.do(ctx, func(conn *conn, node int) (head, error) { return conn.exchange(call.to(node)) })
		if err != nil {
			if ctx.Err() == nil {
				c.appends.fail(id, "append: "+err.Error())
			}
			return
		}
		c.appends.done(id, time.Since(start))
		call.accepted()
		if k := c.kill.Load(); k != last && begun.After(k.at) {
			last = k
			k.writerRecovered()
		}
		sleep(ctx, pause)
	}
}

func (c *failoverLoad) read(ctx context.Context, p *retryClient, id int, history historyStreams) {
	defer p.close()
	for i := id; ctx.Err() == nil; i++ {
		start := time.Now()
		_, err := p.do(ctx, func(conn *conn, _ int) (head, error) { return history.read(conn, i) })
		if err != nil {
			if ctx.Err() == nil {
				c.reads.fail(id, "history: "+err.Error())
			}
			return
		}
		c.reads.done(id, time.Since(start))
		sleep(ctx, historyPause)
	}
}
