package bench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strconv"
)

// Reopen runs one client per stream, which repeatedly loads a recent history of JSON messages.
// Each response must reach the tail.
type Reopen struct {
	Streams  int
	Messages int // messages in each half of a stream
	Size     int // bytes of one message
	// Snapshot is the size of a snapshot that replaces the first half. With one, clients bootstrap,
	// and the target's root must be a bucket. With 0, they read both halves.
	Snapshot int
}

// reopenBuffer lets a client take a large response in few system calls.
const reopenBuffer = 256 << 10

// Name implements Workload.
func (w Reopen) Name() string { return "reopen" }

// Parameters implements Workload.
func (w Reopen) Parameters() []Parameter {
	return []Parameter{
		{"streams", strconv.Itoa(w.Streams)},
		{"messages", strconv.Itoa(w.Messages)},
		{"size", strconv.Itoa(w.Size)},
		{"snapshot", strconv.Itoa(w.Snapshot)},
	}
}

// Run implements Workload.
func (w Reopen) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	run := runName()
	defer deleteStreams(ctx, t, run, w.Streams)
	if err := w.prepare(ctx, t, run); err != nil {
		return Result{}, fmt.Errorf("fill %d streams on %s: %w", w.Streams, t.Name, err)
	}
	suffix, least := "?offset=-1", 2*w.Messages*w.Size
	if w.Snapshot > 0 {
		suffix, least = "/bootstrap", w.Snapshot+w.Messages*w.Size
	}
	load := &loop{
		send: func(c *conn, request []byte) (head, error) { return c.readToTail(request, least) },
		connect: func(ctx context.Context, s int) (link, error) {
			l, err := t.serving(t.streamPath(run, s)).link(ctx)
			for _, c := range l {
				c.in = bufio.NewReaderSize(c.net, reopenBuffer)
			}
			return l, err
		},
	}
	return runLoop(ctx, w, t, opts, load, distribute(w.Streams, w.Streams, func(s int) *call {
		path := t.streamPath(run, s)
		return newCall(t.serving(path), "GET", path+suffix, nil)
	}))
}

func (w Reopen) prepare(ctx context.Context, t Target, run string) error {
	messages, err := newPayloads(mediaJSON, w.Size)
	if err != nil {
		return err
	}
	snapshots, err := newPayloads(octets, w.Snapshot)
	if err != nil {
		return err
	}
	if err := createStreams(ctx, t, run, w.Streams, mediaJSON, nil); err != nil {
		return err
	}
	snapshot := make([]byte, w.Snapshot)
	for s := range w.Streams {
		a := newAnswer(t, messages, TokenShape{Batch: w.Messages})
		a.path = t.streamPath(run, s)
		snapshots.fill(snapshot)
		if err := writeHalves(ctx, t.serving(a.path), a, snapshot); err != nil {
			return err
		}
	}
	return nil
}

// writeHalves makes two appends, and publishes the snapshot between them unless it is empty.
func writeHalves(ctx context.Context, t Target, a answer, snapshot []byte) error {
	c, err := t.dial(ctx, 0)
	if err != nil {
		return err
	}
	defer c.close()
	half := request("POST", c.host, a.path, a.blank(), contentType(mediaJSON))
	a.fill(half, 0)
	h, err := c.exchange(half)
	if err != nil {
		return err
	}
	if h.status/100 != 2 {
		return fmt.Errorf("an append was answered %d", h.status)
	}
	if len(snapshot) > 0 {
		if err := expect(c, request("PUT", c.host, a.path+"/snapshot/"+h.next, snapshot, contentType(octets))); err != nil {
			return err
		}
	}
	a.fill(half, 1)
	return expect(c, half)
}

// readToTail is exchange for a read that must reach the tail with at least so many bytes.
func (c *conn) readToTail(request []byte, least int) (head, error) {
	h, err := c.exchangeHead(request)
	if err != nil {
		return h, err
	}
	n, err := io.Copy(io.Discard, c.body(h))
	if err == nil && h.status/100 == 2 && (n < int64(least) || !h.atTail) {
		err = fmt.Errorf("incomplete history: %d bytes of %d, up to date: %t", n, least, h.atTail)
	}
	return h, err
}
