package cluster

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ursula/integration/lib/harness"
)

// Conditions describes the faults of one direction of a link.
type Conditions struct {
	Blocked bool // all data is silently held back
	// NoBulk is like Blocked, but only for tail events (NATS), snapshots and cold objects.
	NoBulk bool
	Delay  time.Duration // added latency
	Jitter time.Duration // the maximum random latency on top of Delay
	Loss   float64       // the fraction of packets that need retransmission
}

// resend is the delay of a lost packet: TCP's retransmission timeout.
const resend = 200 * time.Millisecond

// link is one direction of all connections between two nodes. It is safe for concurrent use.
type link struct {
	mu         sync.Mutex
	conditions Conditions
	changed    chan struct{} // closed when the conditions change
	random     *rand.Rand
}

func newLink(seed, number uint64) *link {
	return &link{changed: make(chan struct{}), random: rand.New(rand.NewPCG(seed, number))}
}

// set changes the conditions. A block also affects data in flight.
func (l *link) set(w Conditions) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conditions = w
	close(l.changed)
	l.changed = make(chan struct{})
}

// blocked reports whether a bulk or ordinary connection is blocked. The channel is closed when that
// may have changed.
func (l *link) blocked(bulk bool) (bool, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conditions.Blocked || bulk && l.conditions.NoBulk, l.changed
}

// lag returns a random latency for one packet.
func (l *link) lag() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	lag := l.conditions.Delay
	if l.conditions.Jitter > 0 {
		lag += time.Duration(l.random.Int64N(int64(l.conditions.Jitter)))
	}
	if l.conditions.Loss > 0 && l.random.Float64() < l.conditions.Loss {
		lag += resend
	}
	return lag
}

const (
	packetBytes = 32 << 10
	// maxInFlight limits the packets in flight on a connection. Beyond it the sender blocks, as
	// with a full TCP window.
	maxInFlight = 64
)

type packet struct {
	data []byte
	due  time.Time
}

// pipe carries the bytes of one connection in one direction.
type pipe struct {
	from  io.Reader
	to    net.Conn
	link  *link
	bulk  *atomic.Bool // set if the handshake shows a bulk connection
	queue chan packet
}

func newPipe(from io.Reader, to net.Conn, link *link, bulk *atomic.Bool) *pipe {
	return &pipe{from: from, to: to, link: link, bulk: bulk, queue: make(chan packet, maxInFlight)}
}

// isBulk reports whether a handshake opens a connection for tail events, snapshots and cold
// objects. It is always false with TLS.
func isBulk(hello []byte) bool {
	const classBulk = 3 // infra/rpc/transport/wire
	return bytes.HasPrefix(hello, []byte(helloMagic)) && len(hello) > helloClass && hello[helloClass] == classBulk
}

// run forwards data until EOF is delivered, the receiver is gone, or ctx is done. EOF is delayed
// and blocked like data.
func (p *pipe) run(ctx context.Context) {
	go p.collect(ctx)
	for {
		select {
		case packet, more := <-p.queue:
			if !more || !p.deliver(ctx, packet) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// collect reads packets from the sender, and queues them in order regardless of their latency.
func (p *pipe) collect(ctx context.Context) {
	defer close(p.queue)
	var last time.Time
	data := make([]byte, packetBytes)
	for {
		n, err := p.from.Read(data)
		if last.IsZero() && isBulk(data[:n]) {
			p.bulk.Store(true)
		}
		due := time.Now().Add(p.link.lag())
		if due.Before(last) {
			due = last
		}
		last = due
		select {
		case p.queue <- packet{bytes.Clone(data[:n]), due}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// deliver writes a packet once it is due and the link is open. An empty packet precedes EOF, so EOF
// cannot cross a partition.
func (p *pipe) deliver(ctx context.Context, packet packet) bool {
	if !harness.Sleep(ctx, time.Until(packet.due)) || !p.awaitOpen(ctx) {
		return false
	}
	if len(packet.data) == 0 {
		return true
	}
	_, err := p.to.Write(packet.data)
	return err == nil
}

func (p *pipe) awaitOpen(ctx context.Context) bool {
	for {
		blocked, changed := p.link.blocked(p.bulk.Load())
		if !blocked {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
