package bench

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// Bootstrap has one client for each stream begin again and again, all at once: with the snapshot, or with the whole history.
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
	rec := newRecorder()
	load, err := startLoop(ctx, t, rec, &loop{send: (*conn).exchange}, w.work(t, run))
	if err != nil {
		return Result{}, err
	}
	s := measure(load.context(ctx), t, opts, "bootstrap "+t.Name, rec)
	load.stop()
	return exchanged(w, t, rec, s), ctx.Err()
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
	return share(w.Streams, w.Streams, func(s int) *call {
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
