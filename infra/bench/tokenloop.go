package bench

import (
	"bytes"
	"container/heap"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// tokenLoop drives all writers and readers from one goroutine, which makes one system call to send
// a token and one for each reply. The generator shares the cores with the servers, and a goroutine
// and a timer for each client would take enough of them to hide differences between the servers'
// peaks.
type tokenLoop struct {
	target  Target
	nats    bool
	name    string // the run's name
	tokens  *payloads
	shape   TokenShape
	poller  *poller
	streams []*tokenStream
	sockets []*tokenSocket // by their keys in the poller
	epoch   time.Time
	input   []byte
	window  *tokenWindow
	pending int // acknowledgements and deliveries
}

type tokenStream struct {
	checker tokenChecker
	call    *call
	writers []*tokenSocket
	node    int             // node that got the last append
	due     []time.Duration // scheduled time of each append so far
	next    time.Duration
	acked   int
}

type tokenSocket struct {
	fd           int
	stream       *tokenStream
	reader       bool
	chunks       *unchunker // nil if the bytes are not chunked
	gzip         *inflater  // nil if the bytes are not compressed
	rest, unsent []byte
}

// Limits of a tokenLoop.
const (
	tokenBurst = 64 // appends between two polls for replies
	tokenInput = 64 << 10
)

func newTokenLoop(ctx context.Context, t Target, shape TokenShape) (*tokenLoop, error) {
	tokens, err := newPayloads(mediaJSON, shape.Size)
	if err != nil {
		return nil, err
	}
	l := &tokenLoop{target: t, nats: t.nodes[0].nats, name: runName(), tokens: tokens, shape: shape, epoch: time.Now(), input: make([]byte, tokenInput)}
	l.poller, err = newPoller()
	if err != nil {
		return nil, err
	}
	if l.nats {
		if err := createJetStreams(ctx, t, l.name); err != nil {
			l.poller.close()
			return nil, err
		}
	}
	return l, nil
}

func (l *tokenLoop) close(ctx context.Context) {
	l.poller.close()
	for _, socket := range l.sockets {
		if socket.gzip != nil {
			socket.gzip.stop()
		}
	}
	if l.nats {
		deleteJetStreams(ctx, l.target, l.name)
	}
}

func (l *tokenLoop) now() time.Duration { return time.Since(l.epoch) }

// grow opens streams until there are n.
func (l *tokenLoop) grow(ctx context.Context, n int) error {
	first := len(l.streams)
	answers, clients := make([]answer, max(n-first, 0)), make([]tokenClients, max(n-first, 0))
	var group errgroup.Group
	group.SetLimit(setupConnections)
	for i := range answers {
		answers[i] = newAnswer(l.target, l.tokens, l.shape)
		defer func() { clients[i].close() }()
		group.Go(func() error {
			if l.nats {
				return clients[i].openNATS(ctx, l.target, answers[i], l.name, first+i)
			}
			return clients[i].openHTTP(ctx, l.target, answers[i], first+i)
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	for i, c := range clients {
		if err := l.adopt(answers[i], c); err != nil {
			return err
		}
	}
	return nil
}

// adopt takes over the sockets of a stream, with what its reader has received already.
func (l *tokenLoop) adopt(a answer, c tokenClients) error {
	s := &tokenStream{checker: tokenChecker{answer: a}, call: c.call}
	reader := &tokenSocket{stream: s, reader: true}
	if c.events.chunked {
		reader.chunks = &unchunker{}
	}
	add := func(socket *tokenSocket, c *conn) (err error) {
		socket.fd, err = l.poller.add(c.net, len(l.sockets))
		l.sockets = append(l.sockets, socket)
		return err
	}
	for i, writer := range c.writer {
		s.writers = append(s.writers, &tokenSocket{stream: s})
		if err := add(s.writers[i], writer); err != nil {
			return err
		}
	}
	if err := add(reader, c.reader); err != nil {
		return err
	}
	if c.events.gzip {
		reader.gzip = newInflater()
	}
	l.streams = append(l.streams, s)
	early, _ := c.reader.in.Peek(c.reader.in.Buffered())
	return l.deliver(reader, early)
}

// run measures one rate, and returns when every token has arrived. If limit is not 0, it stops
// sending as soon as the p99 of deliveries must exceed that, and the result has no figures.
func (l *tokenLoop) run(ctx context.Context, w Tokens, opts Options, limit time.Duration) (Result, error) {
	n := w.streams(w.Rate)
	if err := l.grow(ctx, n); err != nil {
		return Result{}, fmt.Errorf("open %d streams on %s: %w", n, l.target.Name, err)
	}
	runtime.GC() // so that none falls into the window
	start := l.now()
	l.window = newTokenWindow(start, w.Rate, opts, limit)
	gap, queue := time.Duration(n)*time.Second/time.Duration(w.Rate), dueStreams(slices.Clone(l.streams[:n]))
	for _, s := range queue {
		s.next = start + rand.N(gap)
	}
	heap.Init(&queue)
	if err := l.write(ctx, queue, gap, l.window.from); err != nil {
		return Result{}, err
	}
	before, err := readTCP(w.ClusterPorts)
	if err != nil {
		return Result{}, err
	}
	m := startMeter(l.target)
	if err := l.write(ctx, queue, gap, l.window.to); err != nil {
		return Result{}, err
	}
	s := m.read()
	after, err := readTCP(w.ClusterPorts)
	if err != nil {
		return Result{}, err
	}
	if err := l.drain(ctx); err != nil {
		return Result{}, err
	}
	r := newResult(w, l.target)
	if !l.window.missed() {
		l.window.addTo(&r, s, after.since(before))
	}
	return r, nil
}

// write sends the appends that are due before a time. Those of a stream are a gap apart, give or
// take a fifth.
func (l *tokenLoop) write(ctx context.Context, queue dueStreams, gap, until time.Duration) error {
	for !l.window.missed() && (queue[0].next < until || l.now() < until) {
		for now, i := min(l.now(), until), 0; queue[0].next < now && i < tokenBurst; i++ {
			if err := l.send(queue[0]); err != nil {
				return err
			}
			queue[0].next += gap*4/5 + rand.N(gap*2/5)
			heap.Fix(&queue, 0)
		}
		if err := l.await(ctx, min(queue[0].next, until)); err != nil {
			return err
		}
	}
	return nil
}

func (l *tokenLoop) drain(ctx context.Context) error {
	for end := l.now() + drainLimit; l.pending > 0; {
		if l.now() > end {
			return fmt.Errorf("%d acknowledgements and deliveries are missing after %v", l.pending, drainLimit)
		}
		if err := l.await(ctx, l.now()+progressEvery); err != nil {
			return err
		}
	}
	return nil
}

// send picks any node, as a load balancer does. An append that must follow another uses the same
// connection.
func (l *tokenLoop) send(s *tokenStream) error {
	if s.acked == len(s.due) {
		s.node = rand.IntN(len(s.writers))
	}
	request := s.call.to(s.node)
	s.checker.fill(request[:len(request)-s.call.trailer], len(s.due))
	s.call.accepted()
	s.due = append(s.due, s.next)
	l.pending += 2
	return s.writers[s.node].write(request)
}

// write keeps what the socket does not take for the next call.
func (s *tokenSocket) write(data []byte) error {
	if len(s.unsent) > 0 {
		data = append(s.unsent, data...)
	}
	if len(data) == 0 {
		return nil
	}
	n, err := sendNow(s.fd, data)
	s.unsent = append(s.unsent[:0], data[n:]...)
	return err
}

// await waits for replies until a time at most, and handles them.
func (l *tokenLoop) await(ctx context.Context, until time.Duration) error {
	keys, err := l.poller.wait(until - l.now())
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := l.receive(l.sockets[key]); err != nil {
			return fmt.Errorf("a stream on %s: %w", l.target.Name, err)
		}
	}
	return ctx.Err()
}

func (l *tokenLoop) receive(from *tokenSocket) error {
	kept := copy(l.input, from.rest)
	n, err := receiveNow(from.fd, l.input[kept:])
	if err != nil {
		return err
	}
	var reply []byte
	if l.nats && bytes.Contains(l.input[kept:kept+n], []byte("PING\r\n")) {
		reply = []byte("PONG\r\n")
	}
	if err := from.write(reply); err != nil {
		return err
	}
	if from.reader {
		return l.deliver(from, l.input[:n])
	}
	acks, rest, err := countAcks(l.input[:kept+n], l.nats)
	if err != nil {
		return err
	}
	from.rest = append(from.rest[:0], rest...)
	s := from.stream
	s.acked += acks
	return l.arrived(l.window.acks, s, s.acked-acks, s.acked)
}

func (l *tokenLoop) deliver(from *tokenSocket, data []byte) (err error) {
	if from.chunks != nil {
		if data, err = from.chunks.decode(data); err != nil {
			return err
		}
	}
	if from.gzip != nil {
		if data, err = from.gzip.decode(data); err != nil {
			return err
		}
	}
	s := from.stream
	before := s.checker.appends()
	if err := s.checker.check(data); err != nil || s.checker.appends() == before {
		return err
	}
	return l.arrived(l.window.deliveries, s, before, s.checker.appends())
}

// arrived records the acknowledgement or the delivery of a range of a stream's appends.
func (l *tokenLoop) arrived(rec *recorder, s *tokenStream, from, to int) error {
	if to > len(s.due) {
		return fmt.Errorf("%d replies to %d appends", to, len(s.due))
	}
	now := l.now()
	for _, due := range s.due[from:to] {
		l.window.record(rec, due, now)
	}
	l.pending -= to - from
	return nil
}

// dueStreams is a heap of a fixed size, with the stream whose append is due next at its top.
type dueStreams []*tokenStream

func (h dueStreams) Len() int           { return len(h) }
func (h dueStreams) Less(i, j int) bool { return h[i].next < h[j].next }
func (h dueStreams) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *dueStreams) Push(any)          { panic("the heap has a fixed size") }
func (h *dueStreams) Pop() any          { panic("the heap has a fixed size") }

// tokenWindow records the appends that are due between two times.
type tokenWindow struct {
	from, to         time.Duration // times on the loop's clock
	acks, deliveries *recorder
	limit            time.Duration // 0 for none
	spare            int           // deliveries that may still exceed the limit
}

func newTokenWindow(now time.Duration, rate int, opts Options, limit time.Duration) *tokenWindow {
	w := &tokenWindow{from: now + opts.Warmup, to: now + opts.Warmup + opts.Duration, acks: newRecorder(), deliveries: newRecorder(), limit: limit}
	w.spare = int(float64(rate) * opts.Duration.Seconds() / 100)
	w.acks.open.Store(true)
	w.deliveries.open.Store(true)
	return w
}

func (w *tokenWindow) record(rec *recorder, due, now time.Duration) {
	if due < w.from || due >= w.to {
		return
	}
	rec.done(0, now-due)
	if rec == w.deliveries && w.limit > 0 && now-due > w.limit {
		w.spare--
	}
}

// missed reports whether the p99 of deliveries is already certain to exceed the limit.
func (w *tokenWindow) missed() bool { return w.spare < 0 }

func (w *tokenWindow) addTo(r *Result, s usageDelta, between tcpCounts) {
	appends := r.addRecorded("delivery", w.deliveries)
	r.addRecorded("acknowledgement", w.acks)
	r.Timelines = nil
	r.add("throughput", float64(appends)/(w.to-w.from).Seconds(), unitRate)
	r.addUsage(s, appends)
	if between != (tcpCounts{}) {
		bytes, packets := between.withHeaders(appends)
		r.add(BytesBetween, bytes, unitBytes)
		r.add(PacketsBetween, packets, unitCount)
	}
}
