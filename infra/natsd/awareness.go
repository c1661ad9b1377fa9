package natsd

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"ursula/core/awareness"
	"ursula/core/stream"
)

// Subjects of awareness: one for each stream, by the hash of its name, and one for all processes.
const (
	awarenessPrefix = "ds.aware."
	announcements   = awarenessPrefix + "all"
)

// Limits of the awareness packets that wait to be published.
const (
	maxPackets     = 8192
	maxPacketBytes = 8 << 20
)

// packetPause is the least time between two batches of packets. A batch wakes about ten goroutines
// on its way to another server, which costs far more than its packets do. The pause is shorter than
// a frame of a display.
const packetPause = 15 * time.Millisecond

var (
	_ awareness.Bus = (*Node)(nil)
	_ awareness.Bus = (*Edge)(nil)
)

func awarenessSubject(name stream.Name) string {
	return awarenessPrefix + subjectOf(name)[len(subjectPrefix):]
}

func isAwareness(subject string) bool { return strings.HasPrefix(subject, awarenessPrefix) }

// packets are the awareness packets that wait to be published.
type packets struct {
	queue chan packet
	bytes atomic.Int64
}

type packet struct {
	subject string
	data    []byte
}

// offer queues a packet, or returns false if the queue is full.
func (ps *packets) offer(p packet) bool {
	if ps.bytes.Add(int64(len(p.data))) <= maxPacketBytes {
		select {
		case ps.queue <- p:
			return true
		default:
		}
	}
	ps.bytes.Add(-int64(len(p.data)))
	return false
}

// publish sends a packet that was taken from the queue. It may block.
func (ps *packets) publish(conn *nats.Conn, p packet) {
	ps.bytes.Add(-int64(len(p.data)))
	_ = conn.Publish(p.subject, p.data) // fails only when the connection has ended
}

// discard empties the queue, so that a new connection does not begin with old packets.
func (ps *packets) discard() {
	for range len(ps.queue) {
		ps.bytes.Add(-int64(len((<-ps.queue).data)))
	}
}

// Listen implements awareness.Bus.
func (c *client) Listen(name stream.Name) { c.addSubscription(awarenessSubject(name), c.onAwareness) }

// Unlisten implements awareness.Bus.
func (c *client) Unlisten(name stream.Name) { c.unsubscribe(awarenessSubject(name)) }

// Announce implements awareness.Bus.
func (c *client) Announce(data []byte) { c.offerPacket(packet{announcements, data}) }

func (c *client) offerPacket(p packet) bool { return c.serving.Load() && c.packets.offer(p) }

// Send implements awareness.Bus.
func (e *Edge) Send(name stream.Name, data []byte) bool {
	return e.offerPacket(packet{awarenessSubject(name), data})
}

// Nodes implements awareness.Bus.
func (*Edge) Nodes() int { return 0 }

// Send implements awareness.Bus. A packet that nobody listens to costs a lookup. HasSubscribers
// would save more, but may be wrong while this process subscribes, and nothing makes up for a lost
// packet.
func (n *Node) Send(name stream.Name, data []byte) bool {
	subject := awarenessSubject(name)
	return n.account.Interest(subject) == 0 || n.offerPacket(packet{subject, data})
}

// Nodes implements awareness.Bus.
func (n *Node) Nodes() int { return n.server.NumRemotes() + 1 }
