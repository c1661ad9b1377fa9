package transport

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"ursula/infra/rpc/transport/wire"
)

const (
	ticksToPing = 2 // of silence; another ping follows after as many
	ticksToDie  = 6 // of silence, or of a write without progress
)

// monitor watches a connection with one timer: whether bytes arrive, whether a write makes
// progress, and which requests have timed out.
//
// It counts ticks, not time. After a process was stopped for a while one tick is late, and
// the peer does not count as dead.
type monitor struct {
	tick time.Duration
	now  atomic.Uint64 // ticks so far

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
	silent  int    // ticks without a byte from the peer
	stuck   int    // ticks in which a blocked write made no progress
	in, out uint64 // traffic at the last tick
}

func (m *monitor) start(c *Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.stopped {
		m.in, m.out = c.traffic.in.Load(), c.traffic.out.Load()
		m.timer = time.AfterFunc(m.tick, func() { m.check(c) })
	}
}

func (m *monitor) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stopped = true
	if m.timer != nil {
		m.timer.Stop()
	}
}

// deadline is the tick at which d is over.
func (m *monitor) deadline(d time.Duration) uint64 {
	return m.now.Load() + uint64((d+m.tick-1)/m.tick)
}

var errTimeout = errors.New("timeout")

func (m *monitor) check(c *Conn) {
	ping, err := m.observe(c)
	if err != nil {
		c.fail(err)
		return
	}
	c.pending.expire(m.now.Add(1), errTimeout)
	if ping { // without room for it a write is stuck, which observe notices
		_ = c.Send(wire.Header{Kind: wire.Ping}, Urgent, nil, nil)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.stopped {
		m.timer.Reset(m.tick)
	}
}

// observe compares the traffic with that of the last tick. Only the side that dialed pings:
// the other one hears the pings.
func (m *monitor) observe(c *Conn) (ping bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	in, out := c.traffic.in.Load(), c.traffic.out.Load()
	m.silent = countUnless(in != m.in, m.silent)
	m.stuck = countUnless(out != m.out || !c.blocked.Load(), m.stuck)
	m.in, m.out = in, out
	switch {
	case m.silent >= ticksToDie:
		return false, fmt.Errorf("nothing heard for %v", m.tick*ticksToDie)
	case m.stuck >= ticksToDie:
		return false, fmt.Errorf("peer takes nothing for %v", m.tick*ticksToDie)
	}
	return c.dialed && m.silent > 0 && m.silent%ticksToPing == 0, nil
}

func countUnless(alive bool, n int) int {
	if alive {
		return 0
	}
	return n + 1
}
