package conns

import "slices"

// admitSpare accepts a connection even if the limit is reached. A connection above the limit is
// called spare, and is kept in l.spares. Whether it may stay open depends on its client, which only
// its first request reveals.
//
// admitSpare closes other connections in only two cases: l.spares has no free place for c, or the
// limit (Options.Max) has dropped below the number of connections in l.conns.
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

// evictForSpare closes one connection to make room for a new one. It does nothing if a place in
// l.spares has become free in the meantime.
func (l *Listener) evictForSpare() {
	l.mu.Lock()
	s, spares := l.takeSample(), l.spares
	l.mu.Unlock()
	if slices.Contains(spares[:], nil) {
		return
	}
	order := s.evictionOrder(spares[:])
	for _, c := range order {
		if c.displaced.Load() || c.refused.Load() && c.client.Load() != nil {
			// The connection was already counted as evicted or refused.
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

// evictExpendable closes one of the idle connections that sample.expendable selects, and reports
// whether it closed one. These are connections that have been idle for at least 10 s, or whose
// client has many connections.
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

// promote moves c from the connections above the limit (l.spares) to those within it (l.conns), and
// reports whether it succeeded. The client argument is the client that c belongs to.
//
// If l.conns is full, c must take the place of another connection. The candidates are, in order of
// preference:
//   - an idle connection whose client is unknown;
//   - an idle connection that sample.expendable selects;
//   - a connection of the client with the most connections, if that client has at least two more
//     than c's client.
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

// takeSlot moves c from the connections above the limit (l.spares) to those within it (l.conns),
// and reports whether it succeeded. The client argument is the client that c belongs to.
//
// If l.conns is full, c swaps places with a connection in it, so that no additional file descriptor
// is needed:
//   - The first choice is an idle connection whose client is still unknown. That connection stays
//     open, in l.spares.
//   - If there is none and displace is true, sample.ofLargestUser may pick a connection of the
//     client with the most connections. The picked connection is closed.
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
