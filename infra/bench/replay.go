package bench

import (
	"context"
	"fmt"
)

// Replay has each reader read a stream of its own from start to end, again and again, on a
// schedule.
type Replay struct {
	Readers int
	Rate    int // whole streams per second, of all readers
}

const (
	replaySize  = 4 << 20 // bytes of each stream
	replayChunk = 256 << 10
)

type replayers []*passes

// fill writes the streams, which stay on the server.
func (r Replay) fill(ctx context.Context, t Target, rec *recorder) (readers replayers, err error) {
	run := runName()
	for i := range r.Readers {
		p := &passes{target: t, path: t.streamPath(run, i), size: replaySize, rec: rec}
		p.want, err = fill(ctx, t, p.path, replaySize, replayChunk)
		if err == nil {
			p.link, err = t.link(ctx)
		}
		if err != nil {
			readers.close()
			return nil, fmt.Errorf("fill a stream on %s: %w", t.Name, err)
		}
		readers = append(readers, p)
	}
	return readers, nil
}

// run reads until ctx ends.
func (r replayers) run(ctx context.Context, rate int, rec *recorder) {
	context.AfterFunc(ctx, r.close)
	onSchedule(ctx, rate, len(r), rec, func(reader, _ int) error { return r[reader].pass() })
}

func (r replayers) close() {
	for _, p := range r {
		p.link.close()
	}
}
