package transport

import (
	"container/list"
	"net"
	"sync"
)

// maxUnidentified bounds the connections whose handshake is not complete.
const maxUnidentified = 64

// unidentified holds those connections. Beyond the limit it closes the oldest, so that
// connections that say nothing keep no peer out.
type unidentified struct {
	mu    sync.Mutex
	conns list.List // of net.Conn, the oldest first
}

func (u *unidentified) add(raw net.Conn) *list.Element {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.conns.Len() >= maxUnidentified {
		_ = u.conns.Remove(u.conns.Front()).(net.Conn).Close()
	}
	return u.conns.PushBack(raw)
}

func (u *unidentified) remove(e *list.Element) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.conns.Remove(e)
}
