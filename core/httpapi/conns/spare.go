package conns

import "slices"

// admitSpare accepts a connection even if the limit is reached, because its client is unknown until it sends a request.
// A connection above the limit is called spare. admitSpare closes another connection only if l.spares is full, or if
// the limit was lowered.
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

// evictForSpare closes one connection, to make room for a new one, unless l.spares has a free element by now.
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

// evictExpendable closes an idle connection of a client that has many, or one that has long been idle. It reports
// whether there was one.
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

// promote moves a connection from above the limit (l.spares) to within it (l.conns), and reports whether it succeeded.
// If l.conns is full, it tries to take the place of a connection whose client is unknown, then of an idle one that
// sample.expendable selects, and finally of one whose client has more connections than the given client.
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

// takeSlot moves c from l.spares to l.conns. If l.conns is full, another connection moves to l.spares in exchange, so
// the number of open descriptors is unchanged. It prefers a connection whose client is unknown, which stays usable in
// l.spares. Otherwise, and only if displace is true, it picks a connection of the client with the most connections, and
// closes it.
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
