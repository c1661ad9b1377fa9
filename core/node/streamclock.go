package node

import (
	"sync/atomic"
	"time"

	"ursula/core/node/replica"
	"ursula/core/stream"
)

// streamClock is the time that commands and reads give to the state machines, in Unix milliseconds.
// It is the wall clock, unless a drill has stopped it. A state machine knows no other time, so no
// stream expires then.
type streamClock struct {
	wall    func() time.Time
	stopped atomic.Int64 // 0 while the clock runs
}

func (c *streamClock) now() int64 {
	if at := c.stopped.Load(); at != 0 {
		return at
	}
	return c.running()
}

// running returns the wall clock's time, also in a drill.
func (c *streamClock) running() int64 { return c.wall().UnixMilli() }

// stop stops the clock at the present, or just before the first deadline that has passed and is not
// recorded yet. It reads the entries of all streams.
func (c *streamClock) stop(groups *replica.Set) {
	at := c.running()
	for _, g := range groups.All() {
		g.View(func(m *stream.Machine) {
			m.Each("", 0, func(info stream.Info) bool {
				deadline, expires := info.Expiry.Deadline(info.Touched)
				if expires && deadline > info.Created { // otherwise the stream was never readable
					at = min(at, deadline-1)
				}
				return true
			})
		})
	}
	c.stopped.Store(at)
}
