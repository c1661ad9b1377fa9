package conns

import "time"

// searched bounds the connections that one search examines. With more connections, the
// result has been idle for longer than most, not than all.
const searched = 256

// evictTries bounds the searches whose result is no longer idle.
const evictTries = 16

// evict closes the connection that has been idle for longest. It reports whether there
// was one.
func (l *Listener) evict() bool {
	for range evictTries {
		c := l.longestIdle()
		if c == nil {
			return false
		}
		if c.CloseIdle() {
			l.evictions.Add(1)
			return true
		}
	}
	return false
}

// longestIdle continues where the last search ended, so that all connections have their
// turn.
func (l *Listener) longestIdle() (found *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := int64(time.Since(l.began) + usedBonus - min(l.options.KeepUsed, usedBonus))
	for range min(searched, len(l.conns)) {
		l.next = (l.next + 1) % len(l.conns)
		c := l.conns[l.next]
		if state := c.state.Load(); state > 0 && state <= since {
			found, since = c, state
		}
	}
	return found
}
