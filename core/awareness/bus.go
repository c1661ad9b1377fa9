package awareness

import (
	"context"
	"math/rand/v2"
	"time"

	"ursula/core/stream"
)

// Bus carries packets to Hub.Receive on other servers, never on this one. It may lose them. Its
// methods must neither block nor call the hub, and may keep the packets, which nobody modifies.
type Bus interface {
	// Listen asks for the packets that others pass to Send for a stream. A node learns of it before
	// it gets a packet that is passed to Announce afterwards.
	Listen(stream.Name)
	// Unlisten undoes Listen.
	Unlisten(stream.Name)
	// Send passes a packet to the servers that listen to a stream. It returns false if it has
	// dropped the packet.
	Send(name stream.Name, packet []byte) bool
	// Announce passes a packet to all servers.
	Announce(packet []byte)
	// Nodes returns how many nodes this node reaches, including itself. An edge returns 0.
	Nodes() int
}

// standaloneBus is the Bus of a standalone node.
type standaloneBus struct{}

func (standaloneBus) Listen(stream.Name)            {}
func (standaloneBus) Unlisten(stream.Name)          {}
func (standaloneBus) Send(stream.Name, []byte) bool { return true }
func (standaloneBus) Announce([]byte)               {}
func (standaloneBus) Nodes() int                    { return 1 }

// Connect joins the hub to those of other servers. Call it before the first reader is opened.
func (h *Hub) Connect(bus Bus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bus = bus
}

// Receive takes a packet from the bus, and keeps it. It does not block.
func (h *Hub) Receive(encoded []byte) {
	p, err := decodePacket(encoded)
	if err != nil {
		h.count.Dropped.Add(1)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch now := time.Now(); p.kind {
	case kindMessage:
		if c := h.find(&p); c == nil {
			return
		} else if c.add(c.sender(p.origin), &p, now) {
			h.count.Received.Add(1)
		} else {
			h.count.Dropped.Add(1)
		}
	case kindCreated, kindDeleted:
		h.applyAnnouncement(&p, now)
	case kindProbe:
		if nodes := h.bus.Nodes(); nodes > 0 {
			p.kind, p.origin = kindAnswer, uint64(nodes)
			h.bus.Send(p.key.Stream, p.encode())
		}
	case kindAnswer:
		if d := h.documents[p.key.Stream]; d != nil && d.probe != nil && d.probe.id == p.value {
			d.probe.answer(p.origin)
		}
	}
}

// find returns the channel that a packet is about, or nil if this server does not have it. h.mu is
// held.
func (h *Hub) find(p *packet) *channel {
	switch d := h.documents[p.key.Stream]; {
	case d == nil:
	case d.id == p.id:
		return d.channels[p.key.Channel]
	case d.id < p.id: // the stream was deleted and created again
		d.drop()
	}
	return nil
}

// probeTimeout bounds the wait for nodes that do not answer a probe.
const probeTimeout = 500 * time.Millisecond

// probe finds out when all nodes know that this server listens to a stream. Until then, they would
// not send it messages.
type probe struct {
	id       uint64
	deadline time.Time
	done     chan struct{}

	answers, nodes uint64 // guarded by Hub.mu
}

// listen asks the bus for the messages of the document, unless it has done so.
func (d *document) listen(now time.Time) *probe {
	d.read = now
	if d.probe != nil {
		return d.probe
	}
	bus := d.hub.bus
	d.probe = &probe{id: rand.Uint64(), deadline: now.Add(probeTimeout), done: make(chan struct{})}
	bus.Listen(d.name)
	nodes := bus.Nodes()
	if nodes > 0 {
		d.probe.answer(uint64(nodes))
	}
	if nodes != 1 {
		bus.Announce((&packet{kind: kindProbe, key: Key{Stream: d.name}, value: d.probe.id}).encode())
	}
	return d.probe
}

func (d *document) stopListening() {
	if d.probe != nil {
		d.hub.bus.Unlisten(d.name)
		d.probe = nil
	}
}

// answer counts a reply from a node that reaches the given number of nodes.
func (p *probe) answer(nodes uint64) {
	if p.isDone() {
		return
	}
	p.answers, p.nodes = p.answers+1, max(p.nodes, nodes)
	if p.answers >= p.nodes {
		close(p.done)
	}
}

func (p *probe) isDone() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *probe) await(ctx context.Context) {
	if p.isDone() {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, p.deadline)
	defer cancel()
	select {
	case <-p.done:
	case <-ctx.Done():
	}
}
