package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// Bootstrap runs one client per stream, which repeatedly loads it as a new reader would: from the
// snapshot, or by reading the whole history.
type Bootstrap struct {
	Streams int
	History int  // bytes of each stream; its snapshot at the tail has a hundredth of it
	Whole   bool // read the history
}

// Name implements Workload.
func (w Bootstrap) Name() string { return "bootstrap" }

// Parameters implements Workload.
func (w Bootstrap) Parameters() []Parameter {
	return []Parameter{{"streams", strconv.Itoa(w.Streams)}, {"history", strconv.Itoa(w.History)}, {"whole", strconv.FormatBool(w.Whole)}}
}

// Run implements Workload.
func (w Bootstrap) Run(ctx context.Context, t Target, opts Options) (Result, error) {
	run := runName()
	defer deleteStreams(ctx, t, run, w.Streams)
	if err := w.prepare(ctx, t, run); err != nil {
		return Result{}, fmt.Errorf("create %d streams with snapshots on %s: %w", w.Streams, t.Name, err)
	}
	return runLoop(ctx, w, t, opts, &loop{send: (*conn).exchange}, w.work(t, run))
}

func (w Bootstrap) prepare(ctx context.Context, t Target, run string) error {
	history := make([]byte, w.History)
	return forEach(ctx, t, w.Streams, func(c *conn, i int) error {
		h, err := c.exchange(request("PUT", c.host, t.streamPath(run, i), history, contentType(octets)))
		if err != nil || h.status != 201 {
			return fmt.Errorf("create: status %d, %v", h.status, err)
		}
		path := subresource("snapshot", t.streamPath(run, i)) + "?offset=" + h.next
		return expect(c, request("PUT", c.host, path, history[:w.History/100]))
	})
}

func (w Bootstrap) work(t Target, run string) [][]*call {
	return distribute(w.Streams, w.Streams, func(s int) *call {
		path := t.streamPath(run, s)
		if w.Whole {
			return newCall(t, "GET", path+"?offset=-1", nil)
		}
		return newCall(t, "GET", subresource("bootstrap", path), nil)
	})
}

// subresource returns the path of a subresource of a stream in the built-in bucket.
func subresource(name, path string) string {
	return strings.Replace(path, "/v1/stream/", "/v1/stream/__ds/"+name+"/", 1)
}

// historyStreams are written before the first kill. Only their first page is read, which ends
// before the tail, so any replica may serve it.
type historyStreams struct {
	target Target
	run    string
	want   []byte
}

const (
	historyCount = 8
	historySize  = 3 << 20               // more than a server puts into one page
	historyPause = 50 * time.Millisecond // a reader's pause between two reads
)

var errMismatch = errors.New("read other bytes than were written")

func writeHistory(ctx context.Context, t Target) (historyStreams, error) {
	p := historyStreams{target: t, run: runName(), want: make([]byte, historySize)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(p.want)
	err := forEach(ctx, t, historyCount, func(c *conn, i int) error {
		if err := expect(c, request("PUT", c.host, t.streamPath(p.run, i), nil, contentType(octets))); err != nil {
			return err
		}
		return expect(c, request("POST", c.host, t.streamPath(p.run, i), p.want, contentType(octets)))
	})
	return p, err
}

// read reads one stream's first page and checks it.
func (p historyStreams) read(c *conn, i int) (head, error) {
	path := p.target.streamPath(p.run, i%historyCount) + "?offset=-1"
	if _, err := c.net.Write(request("GET", c.host, path, nil)); err != nil {
		return head{}, err
	}
	h, err := c.receive()
	if err != nil {
		return h, err
	}
	if h.status != 200 {
		return h, c.skip(h)
	}
	same := &verifyingWriter{want: p.want}
	switch n, err := io.Copy(same, c.body(h)); {
	case err != nil:
		return h, err
	case n == 0:
		return h, fmt.Errorf("%w: none", errMismatch)
	}
	return h, nil
}

// verifyingWriter fails unless what is written to it is a prefix of want.
type verifyingWriter struct{ want []byte }

func (c *verifyingWriter) Write(p []byte) (int, error) {
	if !bytes.HasPrefix(c.want, p) {
		return 0, errMismatch
	}
	c.want = c.want[len(p):]
	return len(p), nil
}
