package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"ursula/integration/wire"
)

const (
	workers          = 4
	streamsPerWorker = 4
	// timeout limits every wait. It is far more than a busy machine needs.
	timeout = 3 * time.Minute
	pause   = 20 * time.Millisecond
)

func newModel() *model {
	m := new(model)
	for i := range workers * streamsPerWorker {
		m.streams = append(m.streams, newStream(fmt.Sprint("history/", i)))
	}
	return m
}

// workload creates, appends to, forks and deletes the streams of a model until it is stopped.
type workload struct {
	t       reporter
	model   *model
	clients atomic.Pointer[[]*wire.Client]
	tokens  chan struct{} // each operation takes one, which keeps a history small on a fast machine
	done    atomic.Int64  // acknowledged operations
	granted int64
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startWorkload(t reporter, m *model, random *rand.Rand, clients []*wire.Client) *workload {
	ctx, cancel := context.WithCancel(context.Background())
	w := &workload{t: t, model: m, cancel: cancel, tokens: make(chan struct{}, 1<<16)}
	w.use(clients)
	for i := range workers {
		one := &worker{w, m.streams[i*streamsPerWorker:][:streamsPerWorker], rand.New(rand.NewPCG(random.Uint64(), 0))}
		w.running.Go(func() { one.run(ctx) })
	}
	return w
}

// use sends all further requests to other nodes.
func (w *workload) use(clients []*wire.Client) { w.clients.Store(&clients) }

// allow lets the workers start more operations.
func (w *workload) allow(operations int) {
	w.granted += int64(operations)
	for range operations {
		w.tokens <- struct{}{}
	}
}

// perform returns when so many more operations are acknowledged, and the workers are idle.
func (w *workload) perform(operations int) {
	w.allow(operations)
	w.await(w.granted)
}

// begin returns when so many more operations are acknowledged, and the workers are still busy.
func (w *workload) begin(operations int) {
	goal := w.granted + int64(operations)
	w.allow(operations + 40)
	w.await(goal)
}

func (w *workload) await(done int64) {
	for end := time.Now().Add(timeout); w.done.Load() < done; time.Sleep(time.Millisecond) {
		if w.t.Failed() || time.Now().After(end) {
			w.t.Fatalf("only %d of %d operations were acknowledged", w.done.Load(), done)
		}
	}
}

// abort stops the workers. The outcome of their open requests is unknown.
func (w *workload) abort() {
	w.cancel()
	w.running.Wait()
	for _, client := range *w.clients.Load() {
		client.Forget()
	}
}

// worker is the only writer of some streams. It repeats each request until it has an answer, so the
// states of a stream form one sequence.
type worker struct {
	*workload
	streams []*stream
	random  *rand.Rand
}

func (w *worker) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.tokens:
		}
		if err := w.operate(ctx); err != nil {
			if !errors.Is(err, context.Canceled) {
				w.t.Error(err)
			}
			return
		}
		w.done.Add(1)
	}
}

func (w *worker) operate(ctx context.Context) error {
	s, other := w.streams[w.random.IntN(len(w.streams))], w.streams[w.random.IntN(len(w.streams))]
	exists, dice := s.current().life != nil, w.random.IntN(12)
	switch {
	case exists && (dice > 0 || s.retried):
		return w.append(ctx, s)
	case exists:
		return w.delete(ctx, s)
	case s.retried:
		return nil // a late DELETE would hit the new stream
	case dice < 5 && other.current().life != nil:
		return w.create(ctx, s, other)
	}
	return w.create(ctx, s, nil)
}

// create creates a stream with a first record, or as a fork at the tail of source.
func (w *worker) create(ctx context.Context, s, source *stream) error {
	next := &state{life: &life{name: s.name, producer: fmt.Sprint("producer-", w.model.serial.Add(1))}}
	var body []byte
	var fields []wire.Field
	if source == nil {
		next.last = newRecord(nil, next.life, w.model.generation, &w.model.serial)
		body = next.last.body()
	} else {
		next.life.source, next.last, source.forked = source.current(), source.current().last, true
		fields = wire.ForkOf(source.name, source.tail, 0)
	}
	reply, err := w.send(ctx, s, next, func(c *wire.Client) (wire.Reply, error) { return c.Create(ctx, s.name, body, fields...) })
	switch {
	case err != nil:
		return err
	case reply.Status == http.StatusConflict && s.forked:
		s.states = s.states[:len(s.states)-1]
		return nil
	case reply.Status != http.StatusCreated && (reply.Status != http.StatusOK || !s.retried):
		return fmt.Errorf("create %s: %v", s.name, reply)
	case source == nil && !s.retried:
		next.marker = next.last.marker
	}
	return s.noteOffset(reply.Next(), next)
}

func (w *worker) append(ctx context.Context, s *stream) error {
	before, from := s.current(), s.tail
	next := &state{life: before.life, appends: before.appends + 1}
	next.last = newRecord(before.last, next.life, w.model.generation, &w.model.serial)
	attempts := 0
	reply, err := w.send(ctx, s, next, func(c *wire.Client) (wire.Reply, error) {
		attempts++
		return c.Append(ctx, s.name, next.last.body(), wire.Producer(next.life.producer, 0, before.appends)...)
	})
	switch {
	case err != nil:
		return err
	case !reply.OK():
		return fmt.Errorf("append %s to %s: %v", next.last.marker, s.name, reply)
	case attempts == 1:
		next.marker = next.last.marker
	}
	if err := s.noteOffset(reply.Next(), next); err != nil {
		return err
	}
	read, err := w.client().Read(ctx, s.name, from)
	if err != nil || read.Unsure() {
		return nil // the node is down; there are enough other ETags
	}
	if !read.OK() || !bytes.Equal(read.Body, next.last.body()) {
		return fmt.Errorf("read %s from %s: got %.100s, want %s", s.name, from, read, next.last.marker)
	}
	return s.noteETag(read.Header.Get("ETag"), page{from, next.last})
}

func (w *worker) delete(ctx context.Context, s *stream) error {
	s.current().life.deleted = true
	reply, err := w.send(ctx, s, new(state), func(c *wire.Client) (wire.Reply, error) { return c.Delete(ctx, s.name) })
	if err == nil && !reply.OK() && (!reply.Gone() || !s.retried) {
		return fmt.Errorf("delete %s: %v", s.name, reply)
	}
	return err
}

// send repeats a request that leads to the next state until its outcome is known.
func (w *worker) send(ctx context.Context, s *stream, next *state, request func(*wire.Client) (wire.Reply, error)) (wire.Reply, error) {
	s.states, s.pending = append(s.states, next), true
	for {
		reply, err := request(w.client())
		if err == nil && !reply.Unsure() {
			s.pending = false
			return reply, nil
		}
		s.retried = true
		select {
		case <-ctx.Done():
			return reply, ctx.Err()
		case <-time.After(pause):
		}
	}
}

// client does not draw from the worker's source, so retries do not change the operations of a seed.
func (w *worker) client() *wire.Client {
	clients := *w.clients.Load()
	return clients[rand.IntN(len(clients))]
}
