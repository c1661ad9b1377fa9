package bench

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"
)

// Polls has many clients wait for the same offset of a stream by long-poll, appends, and measures
// how long after the append began each of them has its answer.
type Polls struct {
	Clients int
	Payload int           // bytes of one append
	Pause   time.Duration // delay from the requests to the append, so that all really wait
}

// Name implements Workload.
func (w Polls) Name() string { return "polls" }

// Parameters implements Workload.
func (w Polls) Parameters() []Parameter {
	return []Parameter{
		{"clients", strconv.Itoa(w.Clients)}, {"payload", strconv.Itoa(w.Payload)}, {"pause", w.Pause.String()},
	}
}

// Run implements Workload.
func (w Polls) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	run := runName()
	if err := createStreams(ctx, t, run, 1, octets, nil); err != nil {
		return Result{}, fmt.Errorf("create a stream on %s: %w", t.Name, err)
	}
	defer deleteStreams(ctx, t, run, 1)
	pair, err := Wake{Payload: w.Payload, Pause: w.Pause}.pair(ctx, t, t.streamPath(run, 0))
	if err != nil {
		return Result{}, err
	}
	defer pair.close()
	clients := pollers{pair: pair}
	defer clients.close()
	for i := range w.Clients {
		c, err := t.dial(ctx, i)
		if err != nil {
			return Result{}, fmt.Errorf("client %d of %d on %s: %w", i+1, w.Clients, t.Name, err)
		}
		clients.conns = append(clients.conns, c)
	}
	s, err := clients.measure(ctx, t, opts)
	if err != nil {
		return Result{}, fmt.Errorf("polls on %s: %w", t.Name, err)
	}
	return w.result(t, pair.rec, s), ctx.Err()
}

func (w Polls) result(t Target, rec *recorder, s usageDelta) Result {
	hist, errors := rec.totals()
	r := newResult(w, t)
	r.Errors = errors
	r.addLatencies("wake ", hist)
	r.add("wakes", float64(hist.TotalCount()), unitCount)
	r.addUsage(s, hist.TotalCount())
	return r
}

// pollers are the clients of a stream that one writer wakes.
type pollers struct {
	pair  *wakePair
	conns []*conn
}

func (p *pollers) close() {
	for _, c := range p.conns {
		c.close()
	}
}

// measure wakes all clients again and again until the time is over.
func (p *pollers) measure(ctx context.Context, t Target, opts Options) (usageDelta, error) {
	for start := time.Now(); ctx.Err() == nil && time.Since(start) < opts.Warmup; {
		if err := p.wake(ctx); err != nil {
			return usageDelta{}, err
		}
	}
	p.pair.rec.open.Store(true)
	m := startMeter(t)
	for start := time.Now(); ctx.Err() == nil && time.Since(start) < opts.Duration; {
		if err := p.wake(ctx); err != nil {
			return usageDelta{}, err
		}
	}
	return m.read(), nil
}

// wake has all clients wait, appends, and returns when all have their answers.
func (p *pollers) wake(ctx context.Context) error {
	var answers sync.WaitGroup
	answered := make([]time.Time, len(p.conns))
	for i, c := range p.conns {
		poll := request("GET", c.host, p.pair.path+"?live=long-poll&offset="+p.pair.at, nil)
		answers.Go(func() {
			h, err := c.exchange(poll)
			if err != nil || h.status != 200 {
				p.pair.rec.fail(i, fmt.Sprintf("long-poll: status %d, %v", h.status, err))
				return
			}
			answered[i] = time.Now()
		})
	}
	sleep(ctx, p.pair.pause)
	start := time.Now()
	err := p.pair.push()
	if err != nil {
		p.close() // nothing will wake them
	}
	answers.Wait()
	for i, at := range answered {
		if !at.IsZero() {
			p.pair.rec.done(i, at.Sub(start))
		}
	}
	return err
}
