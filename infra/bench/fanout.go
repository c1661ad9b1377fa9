package bench

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// drainLimit is how long after the last message subscribers may take to receive it.
const drainLimit = 30 * time.Second

// Fanout sends messages to one stream at a steady rate, and checks that every one of
// its SSE subscribers receives each of them once and in order. Servers end SSE
// connections after a minute or so; warm-up and duration together must stay below that.
type Fanout struct {
	Subscribers int
	Rate        float64 // messages a second
	Payload     int     // bytes of one message
}

// Name implements Workload.
func (f Fanout) Name() string { return "fanout" }

// Parameters implements Workload.
func (f Fanout) Parameters() []Parameter {
	return []Parameter{
		{"subscribers", strconv.Itoa(f.Subscribers)},
		{"rate", strconv.FormatFloat(f.Rate, 'g', -1, 64)},
		{"payload", strconv.Itoa(max(f.Payload, messageHead+1))},
	}
}

// checkRate refuses a rate whose interval is no positive time.Duration, which includes NaN.
func (f Fanout) checkRate() error {
	const lowest, highest = 1e-9, 1e9
	if f.Rate >= lowest && f.Rate <= highest {
		return nil
	}
	return fmt.Errorf("the rate is between %v and %v messages per second, not %v", lowest, highest, f.Rate)
}

// Run implements Workload.
func (f Fanout) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	if err := f.checkRate(); err != nil {
		return Result{}, err
	}
	run := runName()
	if err := createStreams(ctx, t, run, 1, "text/plain", nil); err != nil {
		return Result{}, fmt.Errorf("create a stream on %s: %w", t.Name, err)
	}
	defer deleteStreams(ctx, t, run, 1)
	before := startMeter(t)
	subs, err := subscribeAll(ctx, t, run, f.Subscribers, func(n int) { opts.progress("fanout %s: %d subscribed", t.Name, n) })
	if err != nil {
		return Result{}, err
	}
	defer closeAll(subs)

	rec := newRecorder()
	var receivers sync.WaitGroup
	for i, s := range subs {
		receivers.Go(func() { receive(s, i, rec) })
	}
	s, err := f.publish(ctx, t, run, opts, rec)
	if err != nil {
		return Result{}, err
	}
	// Closing the connections unblocks receivers that still lack messages, which then record an
	// error.
	late := time.AfterFunc(drainLimit, func() { closeAll(subs) })
	defer late.Stop()
	receivers.Wait()
	s.rssBefore = residentOf(before.server)
	return f.result(t, rec, s), ctx.Err()
}

func (f Fanout) result(t Target, rec *recorder, s usageDelta) Result {
	hist, errors := rec.totals()
	r := newResult(f, t)
	r.Errors = errors
	r.add("deliveries", float64(hist.TotalCount())/s.elapsed.Seconds(), unitRate)
	r.addLatencies("latency ", hist)
	r.addUsage(s, hist.TotalCount())
	if s.err == nil {
		r.addGrowth("server RSS per subscriber", s, f.Subscribers, 0)
	}
	return r
}

// publish sends messages at the rate until the window has closed, and then the last one.
func (f Fanout) publish(ctx context.Context, t Target, run string, opts Options, rec *recorder) (usageDelta, error) {
	l, err := t.serving(t.streamPath(run, 0)).link(ctx)
	if err != nil {
		return usageDelta{}, fmt.Errorf("publisher: %w", err)
	}
	defer l.close()
	p := &publisher{link: l, rec: rec}
	for _, c := range l {
		p.out = append(p.out, newOutgoing(c.host, t.streamPath(run, 0), f.Payload))
	}
	enough := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { p.run(enough, time.Duration(float64(time.Second)/f.Rate)) })
	s := measure(ctx, t, opts, "fanout "+t.Name, rec)
	close(enough)
	wg.Wait()
	return s, nil
}

// publisher sends messages, each when the last one has been answered.
type publisher struct {
	link link
	out  []*outgoing // one request for each node
	rec  *recorder
	seq  uint64
}

func (p *publisher) run(enough <-chan struct{}, interval time.Duration) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-enough:
			p.send(kindLast)
			return
		case <-tick.C:
			p.send(kindMessage)
		}
	}
}

func (p *publisher) send(kind byte) {
	node := p.link.randomNode()
	out := p.out[node]
	out.set(kind, p.seq, time.Now())
	h, err := p.link[node].exchange(out.request)
	switch {
	case err != nil:
		p.rec.fail(0, "publish: "+err.Error())
	case h.status != 200 && h.status != 204:
		p.rec.fail(0, "publish: status "+strconv.Itoa(h.status))
	default:
		p.seq++
	}
}

// subscriber is one SSE connection, for one goroutine.
type subscriber struct {
	conn  *conn
	lines *bufio.Reader
}

// subscribe makes c an SSE connection at the tail of a stream, and returns when the server
// has confirmed with its first control event that it will deliver what comes next.
func subscribe(c *conn, path string) (*subscriber, error) {
	s := &subscriber{conn: c}
	if err := s.open(path); err != nil {
		c.close()
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	return s, nil
}

// request begins an SSE response at an offset.
func (s *subscriber) request(path, offset string) error {
	h, err := s.conn.requestEvents(path, offset)
	if err != nil {
		return err
	}
	body := s.conn.body(h)
	if h.gzip {
		if body, err = gzip.NewReader(body); err != nil {
			return err
		}
	}
	s.lines = bufio.NewReaderSize(body, readBuffer)
	return nil
}

// requestEvents receives an SSE response up to its body.
func (c *conn) requestEvents(path, offset string) (head, error) {
	var fields []field
	if c.host.browser {
		fields = []field{
			{"User-Agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36"},
			{"Accept-Encoding", "gzip, deflate, br, zstd"},
			{"Sec-Fetch-Mode", "cors"},
			{"Sec-Fetch-Dest", "empty"},
		}
	}
	if _, err := c.net.Write(request("GET", c.host, path+"?live=sse&offset="+offset, nil, fields...)); err != nil {
		return head{}, err
	}
	h, err := c.receive()
	if err == nil && h.status != 200 {
		err = fmt.Errorf("status %d", h.status)
	}
	return h, err
}

func (s *subscriber) open(path string) error {
	if err := s.request(path, "now"); err != nil {
		return err
	}
	return s.awaitControl()
}

// awaitControl reads up to the first line of the next control event.
func (s *subscriber) awaitControl() error {
	for {
		line, err := s.line()
		if err != nil {
			return err
		}
		if bytes.HasPrefix(line, []byte("event:")) && bytes.HasSuffix(line, []byte("control")) {
			return nil
		}
	}
}

// line returns the next line of the response, valid until the next call.
func (s *subscriber) line() ([]byte, error) {
	line, err := s.lines.ReadSlice('\n')
	if err == bufio.ErrBufferFull {
		// The rest of a long line comes as lines of its own, and begins with no field.
		return line, nil
	}
	return bytes.TrimRight(line, "\r\n"), noEOF(err)
}

// data returns what follows "data:" in the next line that has it.
func (s *subscriber) data() ([]byte, error) {
	for {
		line, err := s.line()
		if err != nil {
			return nil, err
		}
		if value, found := bytes.CutPrefix(line, []byte("data:")); found {
			return bytes.TrimPrefix(value, []byte(" ")), nil
		}
	}
}

// subscribeAll opens n subscribers to stream 0 of a run, on the nodes in turn.
func subscribeAll(ctx context.Context, t Target, run string, n int, progress func(opened int)) ([]*subscriber, error) {
	subs, opened := make([]*subscriber, n), atomic.Int64{}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(setupConnections)
	for i := range n {
		group.Go(func() (err error) {
			if subs[i], err = subscribeTo(ctx, t, run, i); err != nil {
				return fmt.Errorf("subscriber %d of %d on %s: %w", i+1, n, t.Name, err)
			}
			if done := opened.Add(1); done%1000 == 0 {
				progress(int(done))
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		closeAll(subs)
		return nil, err
	}
	return subs, nil
}

func subscribeTo(ctx context.Context, t Target, run string, i int) (*subscriber, error) {
	c, err := t.serving(t.streamPath(run, 0)).dial(ctx, i)
	if err != nil {
		return nil, err
	}
	return subscribe(c, t.streamPath(run, 0))
}

func closeAll(subs []*subscriber) {
	for _, s := range subs {
		if s != nil { // nil: it could not subscribe
			s.conn.close()
		}
	}
}

// receive counts the messages of one subscriber until the last one.
func receive(s *subscriber, id int, rec *recorder) {
	for want := uint64(0); ; want++ {
		m, err := s.message()
		if err != nil {
			rec.fail(id, "subscriber: "+err.Error())
			return
		}
		if m.seq != want {
			rec.fail(id, outOfOrder(m.seq, want))
			want = m.seq
		}
		if m.kind == kindLast {
			return
		}
		rec.done(id, time.Since(m.sentAt))
	}
}

func outOfOrder(got, want uint64) string {
	if got > want {
		return "missed messages"
	}
	return "repeated messages"
}
