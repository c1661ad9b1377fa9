package group

import (
	"context"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/stream"
)

// censusPause follows each batch of a census, which then takes about a sixth of a core.
const censusPause = 100 * time.Millisecond

// Census is the result of a stream.Census.
type Census struct{ Streams, EntryBytes, Bytes stream.Portion }

// Census reads all stream entries, with pauses and without holding the lock. The result is void if
// Load.Share changes meanwhile.
func (r *Replica) Census(ctx context.Context) (Census, error) {
	var c *stream.Census
	r.View(func(m *stream.Machine) { c = stream.NewCensus(m.Share()) })
	for {
		state := r.Freeze()
		done, err := c.Read(state)
		state.Release()
		if err == nil && !done {
			err = backoff.Sleep(ctx, censusPause)
		}
		if err != nil {
			return Census{}, err
		}
		if done {
			return Census{c.Streams(), c.EntryBytes(), c.Bytes()}, nil
		}
	}
}
