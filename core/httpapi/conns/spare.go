package conns

import "slices"

// admitSpare accepts a connection even if the limit is reached. The listener cannot yet decide whether the connection
// deserves a place, because its client is unknown until it sends a request. A connection above the limit is called
// spare, and is kept in l.spares. admitSpare closes another connection only if l.spares is full, or if the limit was
// lowered.
func (l *Listener) admitSpare(c *Conn) {
	for l.Stats().Open > l.limit() {
		if !l.evictExpendable() {
			break
		}
	}
	for !l.add(c) && !l.addSpare(c) {
		l.evictForSpare()
	}
}

func (l *Listener) addSpare(c *Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := slices.Index(l.spares[:], nil)
	if free < 0 {
		return false
	}
	c.spare.Store(true)
	c.index, l.spares[free] = free, c
	return true
}

// evictForSpare closes one connection to make room for a new one. It does nothing if a place in l.spares has become
// free in the meantime.
func (l *Listener) evictForSpare() {
	l.mu.Lock()
	s, spares := l.takeSample(), l.spares
	l.mu.Unlock()
	if slices.Contains(spares[:], nil) {
		return
	}
	order := s.evictionOrder(spares[:])
	for _, c := range order {
		if c.displaced.Load() || c.refused.Load() && c.client.Load() != nil { // already counted in Stats
			_ = c.CloseNow()
			return
		}
		if c.CloseIdle() {
			l.count.Evicted.Add(1)
			return
		}
	}
	if i := slices.IndexFunc(order, func(c *Conn) bool { return c.spare.Load() }); i >= 0 {
		l.count.Evicted.Add(1)
		_ = order[i].CloseNow()
	}
}

// evictExpendable closes one idle connection, and reports whether it found one to close. The connection must have been
// idle for a long time, or belong to a client with many connections (see sample.expendable).
func (l *Listener) evictExpendable() bool {
	l.mu.Lock()
	s := l.takeSample()
	l.mu.Unlock()
	for _, c := range s.expendable(0) {
		if c.CloseIdle() {
			l.count.Evicted.Add(1)
			return true
		}
	}
	return false
}

// promote moves c from above the limit (l.spares) to within it (l.conns), and reports whether it succeeded. client is
// the client that c belongs to. If l.conns is full, c takes the place of the first of these that exists:
//   - a connection whose client is unknown;
//   - an idle connection that sample.expendable selects;
//   - a connection whose client has at least two connections more than c's client.
func (l *Listener) promote(c *Conn, client string) bool {
	if l.takeSlot(c, client, false) {
		return true
	}
	if !c.displaced.Load() {
		l.evictExpendable()
	}
	if l.takeSlot(c, client, true) {
		return true
	}
	c.refused.Store(true)
	l.countRefusal()
	return false
}

// takeSlot moves c from the connections above the limit (l.spares) to those within it (l.conns), and reports whether it
// succeeded. If l.conns is full, c swaps places with another connection, so that no additional file descriptor is
// needed.
//
// takeSlot prefers to swap with a connection whose client is still unknown, which then stays open in l.spares. If there
// is none and displace is true, it asks sample.ofLargestUser for a connection whose client has the most connections. It
// swaps with that connection and closes it.
func (l *Listener) takeSlot(c *Conn, client string, displace bool) bool {
	limit := l.limit()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !c.spare.Load(): // already promoted by another request on the same connection
		return true
	case l.spares[c.index] != c || c.displaced.Load():
		return false
	case len(l.conns) < limit:
		l.spares[c.index], c.index = nil, len(l.conns)
		l.conns = append(l.conns, c)
		c.spare.Store(false)
		return true
	}
	s := l.takeSample()
	if len(s.unidentified) > 0 {
		l.swap(c, s.unidentified[0])
		return true
	}
	other := s.ofLargestUser(client)
	if other == nil || !displace {
		return false
	}
	l.swap(c, other)
	l.count.Evicted.Add(1)
	other.displace()
	return true
}

// swap exchanges a connection in l.spares with one in l.conns. The caller holds l.mu.
func (l *Listener) swap(spare, other *Conn) {
	l.spares[spare.index], l.conns[other.index] = other, spare
	spare.index, other.index = other.index, spare.index
	spare.spare.Store(false)
	other.spare.Store(true)
}
