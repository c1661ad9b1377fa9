package stream

import (
	"ursula/core/base/feature"
)

// Temporary producers expire by the clocks of a group's leaders. From feature.Recovery on, these
// rules keep a clock that jumps, or differs between leaders, from expiring a producer that may
// still retry.

const (
	// maxIdleGap caps how much the gap between two uses of a stream ages its temporary producers,
	// in milliseconds. A forward jump of the clock looks like such a gap, and leaves them
	// producerRetention - maxIdleGap.
	maxIdleGap = producerRetention / 2
	// maxSkew is how far, in milliseconds, a stream's last use may be in the future and still serve
	// as its producers' time, in case the faster clock leads again. Without a limit, producers
	// would pile up until the correct clock caught up.
	maxSkew = 24 * 3600 * 1000
)

// use records that a client uses s, which must be modifiable. It invalidates the results of
// producers.find.
func (m *Machine) use(s *state, now int64) {
	if now-s.touched > maxIdleGap && s.writers != nil && m.featureVersion >= feature.Recovery {
		s.producers.capIdleGap(s.touched, now)
	}
	s.touched = max(s.touched, now)
	m.restartProducerExpiry(s)
}

// producerTime returns the time that the producer of the append c gets as its last use.
func (m *Machine) producerTime(s *state, c *Command) int64 {
	if ahead := s.touched - c.Now; 0 < ahead && ahead <= maxSkew && isTemporary(c.Producer.ID) && m.featureVersion >= feature.Recovery {
		return s.touched
	}
	return c.Now
}

// capIdleGap makes the temporary producers only maxIdleGap older than they were at the time since,
// and removes those that expire even so. It visits all of them, but no idle producer survives two
// calls.
func (t *producers) capIdleGap(since, now int64) {
	old := t.temporary
	t.temporary = nil
	if old == nil {
		return
	}
	old.each(func(p *producer) {
		kept := *p
		if kept.used <= since { // otherwise its own append has ended the gap
			kept.used += now - since - maxIdleGap
		}
		if now-kept.used >= producerRetention {
			return
		}
		if t.temporary == nil {
			t.temporary = new(producerTable)
		}
		t.temporary.put(kept)
	})
}
