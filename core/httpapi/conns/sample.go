package conns

import (
	"cmp"
	"slices"
	"time"

	"ursula/core/base/fair"
)

// sample holds up to searchLimit of a listener's connections. At the connection limit, the listener
// chooses the connection to evict from such a sample.
type sample struct {
	now      int64 // nanoseconds since the listener's start, as in Conn.state
	keepUsed time.Duration

	// clients holds the connections within the limit, by client, except those in s.unidentified.
	clients fair.Sample[*Conn]
	idle    []idleConn // the idle connections in s.clients
	// unidentified holds the idle connections within the limit whose client no request has
	// identified.
	unidentified []*Conn
}

type idleConn struct {
	*Conn
	client string
	state  int64
}

// takeSample collects up to searchLimit connections, evenly spaced in l.conns, as candidates for
// eviction. The caller holds l.mu.
func (l *Listener) takeSample() *sample {
	s := &sample{now: int64(time.Since(l.began)), keepUsed: l.options.KeepUsed}
	n := min(searchLimit, len(l.conns))
	l.next++
	for i := range n {
		c := l.conns[(l.next+i*len(l.conns)/n)%len(l.conns)]
		state := c.state.Load()
		if state > 0 && c.client.Load() == nil {
			s.unidentified = append(s.unidentified, c)
			continue
		}
		client := c.Client()
		s.clients.Add(client, c)
		if state > 0 {
			s.idle = append(s.idle, idleConn{c, client, state})
		}
	}
	return s
}

// expendable returns the idle connections that may be closed, in the order in which to close them.
// Any connection qualifies once it has been idle for 10 s (the constant usedBonus).
//
// If a client has many connections, they qualify sooner: once they have been idle for
// Options.KeepUsed. A client has many if both of these hold within the sample:
//   - it has more connections than the argument floor;
//   - it has at least half as many as the client with the most.
func (s *sample) expendable(floor int) (order []*Conn) {
	_, largest := s.clients.Largest()
	var found []idleConn
	for _, c := range s.idle {
		idleFor, count := time.Duration(s.now-c.state)+usedBonus, s.clients.Count(c.client)
		if idleFor >= usedBonus || idleFor >= s.keepUsed && count > floor && 2*count >= largest {
			found = append(found, c)
		}
	}
	slices.SortFunc(found, func(a, b idleConn) int {
		return cmp.Or(cmp.Compare(s.clients.Count(b.client), s.clients.Count(a.client)), cmp.Compare(a.state, b.state))
	})
	for _, c := range found {
		order = append(order, c.Conn)
	}
	return order
}

// ofLargestUser picks a connection to close, to make room for a new connection of the client named
// other. It picks from the client that has the most connections, and prefers an idle connection.
//
// It returns nil unless the largest client has at least two connections more than other. With a
// difference of one, the two clients would only trade their counts, which leaves the shares as
// unequal as before.
func (s *sample) ofLargestUser(other string) *Conn {
	first, count := s.clients.Largest()
	if count <= s.clients.Count(other)+1 {
		return nil
	}
	for _, c := range s.idle {
		if s.clients.Count(c.client) == count {
			return c.Conn
		}
	}
	return first
}

// evictionOrder returns the connections that may be closed to make room for a new one, in the order
// in which to close them. Call a connection "waiting" if it is above the limit (spares), or is idle
// and has no known client (s.unidentified). The order is:
//   - waiting connections whose request was refused, or that the listener is already closing;
//   - the idle connections of known clients that s.expendable selects;
//   - the remaining waiting connections: first those of the remote address that has the most of
//     them, and then by age, oldest first.
//
// A known client loses only idle connections. It loses a recently used one only if its connections
// outnumber the remaining waiting connections. A flood of new connections makes those numerous, so
// the listener then mostly closes connections of the flood.
func (s *sample) evictionOrder(spares []*Conn) []*Conn {
	var refused, waiting []*Conn
	byAddress := make(map[string]int)
	for _, c := range slices.Concat(spares, s.unidentified) {
		if c.refused.Load() || c.displaced.Load() {
			refused = append(refused, c)
			continue
		}
		waiting = append(waiting, c)
		byAddress[c.address]++
	}
	slices.SortFunc(refused, func(a, b *Conn) int { return a.accepted.Compare(b.accepted) })
	slices.SortFunc(waiting, func(a, b *Conn) int {
		return cmp.Or(cmp.Compare(byAddress[b.address], byAddress[a.address]), a.accepted.Compare(b.accepted))
	})
	return slices.Concat(refused, s.expendable(len(waiting)), waiting)
}
