package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"ursula/integration/wire"
)

// beat is how often a writer appends.
const beat = 40 * time.Millisecond

// load is clients that write and read all the time, each with ordinary retries: an answer 503
// with Retry-After, or none, makes them try the next node.
type load struct {
	t       *testing.T
	writers []*writer
	stop    context.CancelFunc
	all     sync.WaitGroup
}

// writer appends numbered lines to a stream of its own, and reads them again now and then.
type writer struct {
	stream  string
	nodes   []*wire.Client
	at      int
	lines   int // that were acknowledged
	retries int
	err     error
}

// drive begins with a writer for each node.
func (s *site) drive() *load {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	l := &load{t: s.t, stop: cancel}
	for i := range len(s.at) {
		w := &writer{stream: fmt.Sprintf("driven/%d", i), at: i}
		for _, at := range s.at {
			w.nodes = append(w.nodes, wire.New("http://"+at.clients))
		}
		l.writers = append(l.writers, w)
		l.all.Go(func() { w.run(ctx) })
	}
	s.t.Cleanup(func() { cancel(); l.all.Wait() })
	return l
}

func (w *writer) run(ctx context.Context) {
	w.err = w.ask(func(ctx context.Context, c *wire.Client) (wire.Reply, error) { return c.Create(ctx, w.stream, nil) })
	tick := time.NewTicker(beat)
	defer tick.Stop()
	for ctx.Err() == nil && w.err == nil {
		if w.err = w.append(); w.err == nil && w.lines%20 == 0 {
			w.err = w.read()
		}
		<-tick.C
	}
}

func (w *writer) append() error {
	line := fmt.Appendf(nil, "line %d\n", w.lines)
	err := w.ask(func(ctx context.Context, c *wire.Client) (wire.Reply, error) {
		return c.Append(ctx, w.stream, line, wire.Producer("writer", 0, w.lines)...)
	})
	if err == nil {
		w.lines++
	}
	return err
}

// read wants every line that was acknowledged, once and in order.
func (w *writer) read() error {
	var want bytes.Buffer
	for i := range w.lines {
		fmt.Fprintf(&want, "line %d\n", i)
	}
	return w.ask(func(ctx context.Context, c *wire.Client) (wire.Reply, error) {
		reply, err := c.ReadAll(ctx, w.stream)
		if err == nil && reply.OK() && !bytes.Equal(reply.Body, want.Bytes()) {
			return wire.Reply{Status: http.StatusTeapot}, fmt.Errorf("%s has %d bytes of %d", w.stream, len(reply.Body), want.Len())
		}
		return reply, err
	})
}

// ask repeats a request as a client does that means to get an answer.
func (w *writer) ask(send func(context.Context, *wire.Client) (wire.Reply, error)) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for {
		reply, err := send(ctx, w.nodes[w.at])
		switch {
		case err == nil && reply.OK():
			return nil
		case reply.Status == http.StatusTeapot:
			return err
		case err == nil && (reply.Status != http.StatusServiceUnavailable || reply.Header.Get("Retry-After") == ""):
			return fmt.Errorf("%s: refused with %v", w.stream, reply)
		case ctx.Err() != nil:
			return errors.Join(ctx.Err(), err)
		}
		w.retries++
		w.at = (w.at + 1) % len(w.nodes)
		if w.retries%len(w.nodes) == 0 {
			time.Sleep(again)
		}
	}
}

// finish wants no request to have failed, and every line to be there.
func (l *load) finish() {
	l.t.Helper()
	l.stop()
	l.all.Wait()
	for _, w := range l.writers {
		if err := errors.Join(w.err, w.read()); err != nil {
			l.t.Error(err)
		}
		l.t.Logf("%s: %d lines, %d attempts repeated", w.stream, w.lines, w.retries)
	}
}
