package transport

import (
	"container/list"
	"errors"
	"maps"
	"net"
	"sync"
)

// inbound holds the connections that peers dialed, one of each class for each peer.
type inbound struct {
	mu     sync.Mutex
	closed bool
	conns  map[inboundKey]numbered
}

// numbered is a connection with its sequence number from accept.
type numbered struct {
	carrier
	number uint64
}

type inboundKey struct {
	node  string
	class Class
}

var errReplaced = errors.New("the peer has connected again")

func newInbound() *inbound { return &inbound{conns: map[inboundKey]numbered{}} }

// add replaces an older connection, which a restarted peer may have left open. Handshakes may
// finish out of order, so the number decides.
func (i *inbound) add(k inboundKey, c numbered) {
	i.mu.Lock()
	outdated, closed := i.conns[k], i.closed
	if c.number >= outdated.number {
		i.conns[k] = c
	} else {
		outdated = c
	}
	i.mu.Unlock()
	if outdated.carrier != nil {
		outdated.fail(errReplaced)
	}
	if closed {
		c.fail(ErrClosed)
	}
}

func (i *inbound) remove(k inboundKey, c carrier) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.conns[k].carrier == c {
		delete(i.conns, k)
	}
}

// drop ends the connections of one node.
func (i *inbound) drop(node string) {
	for k, c := range i.all() {
		if k.node == node {
			c.fail(errNoPeer)
		}
	}
}

var errAbandoned = errors.New("this node cannot answer the calls in progress")

// AbandonCalls ends the connections on which peers and edges send calls and open streams, so that
// they stop waiting for answers. They connect again.
func (t *Transport) AbandonCalls() {
	for k, c := range t.inbound.all() {
		if k.class != ClassLog {
			c.fail(errAbandoned)
		}
	}
}

// close closes all current and future connections.
func (i *inbound) close() {
	i.mu.Lock()
	i.closed = true
	i.mu.Unlock()
	for _, c := range i.all() {
		c.fail(ErrClosed)
	}
}

func (i *inbound) all() map[inboundKey]numbered {
	i.mu.Lock()
	defer i.mu.Unlock()
	return maps.Clone(i.conns)
}

// serve serves a connection that was accepted, until it ends.
func (t *Transport) serve(raw net.Conn, number uint64, unidentified *list.Element) {
	o, err := t.receive(t.ctx, raw)
	t.unidentified.remove(unidentified)
	if err != nil {
		if t.ctx.Err() == nil {
			t.options.Logger.Warn("refused a connection", "from", raw.RemoteAddr(), "node", o.peer.Node, "error", err)
		}
		return
	}
	c := t.serving(o)
	k := inboundKey{o.peer.Node, o.class}
	t.inbound.add(k, numbered{c, number})
	defer t.inbound.remove(k, c)
	t.recheck(c)
	if p, err := t.peer(o.peer.Node); err == nil {
		p.redial() // the peer is evidently up
	}
	err = c.run()
	t.options.Logger.Debug("a peer's connection ended", "node", k.node, "class", k.class, "cause", err)
}

func (t *Transport) serving(o *opened) carrier {
	if o.class == ClassBulk {
		return t.newSession(o)
	}
	c := newConn(o, t.tick(), t.options.ShortOfCPU)
	c.receive = newCallServer(t, c).receive
	if o.class == ClassLog {
		c.receive = func(m Message) error { return t.receiveRaw(c, m) }
	} else {
		c.partial.memory = t.callMemory
	}
	return c
}
