package bench

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

// Wake measures the latency from an append to the response of a waiting long-poll, alternating
// between an empty stream and a large one.
type Wake struct {
	Stored  int           // bytes in the second stream
	Payload int           // bytes of one append
	Pause   time.Duration // delay from the long-poll to the append, so that it really waits
}

// Name implements Workload.
func (w Wake) Name() string { return "wake" }

// Parameters implements Workload.
func (w Wake) Parameters() []Parameter {
	return []Parameter{
		{"stored", strconv.Itoa(w.Stored)}, {"payload", strconv.Itoa(w.Payload)}, {"pause", w.Pause.String()},
	}
}

// wakeChunk is the size of one append while the second stream is filled.
const wakeChunk = 1 << 20

// Run implements Workload.
func (w Wake) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	run := runName()
	opts.progress("wake %s: storing %d bytes", t.Name, w.Stored)
	defer deleteStreams(ctx, t, run, 2)
	var pairs [2]*wakePair
	for i, size := range []int{0, w.Stored} {
		if _, err := fill(ctx, t, t.streamPath(run, i), size, wakeChunk); err != nil {
			return Result{}, fmt.Errorf("fill a stream on %s: %w", t.Name, err)
		}
		p, err := w.pair(ctx, t, t.streamPath(run, i))
		if err != nil {
			return Result{}, err
		}
		defer p.close()
		pairs[i] = p
	}
	if err := alternate(ctx, pairs, opts, "wake "+t.Name); err != nil {
		return Result{}, fmt.Errorf("wake on %s: %w", t.Name, err)
	}
	return w.result(t, pairs), ctx.Err()
}

func (w Wake) result(t Target, pairs [2]*wakePair) Result {
	empty, _ := pairs[0].rec.totals()
	stored, _ := pairs[1].rec.totals()
	r := newResult(w, t)
	r.addLatencies("empty ", empty)
	r.addLatencies("stored ", stored)
	r.add("stored/empty p50", float64(stored.ValueAtQuantile(50))/float64(max(empty.ValueAtQuantile(50), 1)), unitCount)
	r.add("wakes", float64(empty.TotalCount()+stored.TotalCount()), unitCount)
	return r
}

// alternate wakes the two streams in turn, so that both see the same machine.
func alternate(ctx context.Context, pairs [2]*wakePair, opts Options, what string) error {
	start, said := time.Now(), time.Now()
	for ctx.Err() == nil && time.Since(start) < opts.Warmup+opts.Duration {
		for _, p := range pairs {
			p.rec.open.Store(time.Since(start) >= opts.Warmup)
			if err := p.wake(ctx); err != nil {
				return err
			}
		}
		if time.Since(said) >= progressEvery {
			said = time.Now()
			n, _ := pairs[0].rec.count()
			opts.progress("%s: %d wakes of each", what, n)
		}
	}
	return nil
}

// wakePair is a reader and a writer of one stream.
type wakePair struct {
	reader, writer link
	path           string
	at             string // tail
	append         *call
	pause          time.Duration
	rec            *recorder
}

func (w Wake) pair(ctx context.Context, t Target, path string) (*wakePair, error) {
	p := &wakePair{path: path, pause: w.Pause, rec: newRecorder()}
	p.append = newCall(t, "POST", path, make([]byte, w.Payload), contentType(octets))
	var err error
	p.reader, err = t.link(ctx)
	if err != nil {
		return nil, err
	}
	p.writer, err = t.link(ctx)
	if err != nil {
		p.reader.close()
		return nil, err
	}
	if err := p.push(); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// push appends, and keeps the tail.
func (p *wakePair) push() error {
	node := p.writer.randomNode()
	h, err := p.writer[node].exchange(p.append.to(node))
	if err == nil && (h.status/100 != 2 || h.next == "") {
		err = fmt.Errorf("append to %s: status %d, tail %q", p.path, h.status, h.next)
	}
	p.at = h.next
	return err
}

func (p *wakePair) close() {
	p.reader.close()
	p.writer.close()
}

// wake makes the reader wait, appends, and takes the time until the reader has its answer.
func (p *wakePair) wake(ctx context.Context) error {
	reader := p.reader.any()
	poll := request("GET", reader.host, p.path+"?live=long-poll&offset="+p.at, nil)
	answered := make(chan error, 1)
	var done time.Time
	go func() {
		h, err := reader.exchange(poll)
		done = time.Now()
		if err == nil && h.status != 200 {
			err = fmt.Errorf("long-poll was answered %d", h.status)
		}
		answered <- err
	}()
	sleep(ctx, p.pause)
	start := time.Now()
	if err := p.push(); err != nil {
		return err
	}
	if err := <-answered; err != nil {
		return err
	}
	p.rec.done(0, done.Sub(start))
	return nil
}
