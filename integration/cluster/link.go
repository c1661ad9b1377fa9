package cluster

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ursula/integration/harness"
)

// Weather is what happens to bytes on their way in one direction.
type Weather struct {
	Blocked bool          // nothing arrives, and nobody is told
	NoBulk  bool          // the same, only of tail events (NATS), snapshots and cold objects
	Delay   time.Duration // every piece arrives so much later
	Jitter  time.Duration // and up to so much more
	Loss    float64       // the share of pieces that have to be sent again
}

// resend is how long a lost piece stays away: what TCP waits before it sends again.
const resend = 200 * time.Millisecond

// link is one direction of a pair of nodes, on all their connections. It is safe for
// concurrent use.
type link struct {
	mu      sync.Mutex
	weather Weather
	changed chan struct{} // closed when the weather changes
	random  *rand.Rand
}

func newLink(seed, number uint64) *link {
	return &link{changed: make(chan struct{}), random: rand.New(rand.NewPCG(seed, number))}
}

// set changes the weather for everything that has not arrived yet.
func (l *link) set(w Weather) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.weather = w
	close(l.changed)
	l.changed = make(chan struct{})
}

// blocked says whether nothing may arrive, on a connection for bulk data or another one, and
// gives a channel that is closed when that may have changed.
func (l *link) blocked(bulk bool) (bool, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.weather.Blocked || bulk && l.weather.NoBulk, l.changed
}

// lag draws how long a piece is under way.
func (l *link) lag() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	lag := l.weather.Delay
	if l.weather.Jitter > 0 {
		lag += time.Duration(l.random.Int64N(int64(l.weather.Jitter)))
	}
	if l.weather.Loss > 0 && l.random.Float64() < l.weather.Loss {
		lag += resend
	}
	return lag
}

const (
	pieceBytes = 32 << 10
	// pieces is how many pieces of one connection may be under way; with more the
	// sender has to wait, as with a full TCP window.
	pieces = 64
)

type piece struct {
	data []byte
	due  time.Time
}

// pipe carries the bytes of one connection in one direction.
type pipe struct {
	from, to net.Conn
	link     *link
	bulk     *atomic.Bool // of the connection, which its first bytes tell
	queue    chan piece
}

func newPipe(from, to net.Conn, link *link, bulk *atomic.Bool) *pipe {
	return &pipe{from: from, to: to, link: link, bulk: bulk, queue: make(chan piece, pieces)}
}

// isBulk says whether a connection that begins with these bytes is for tail events, snapshots and
// cold objects. With TLS nobody can tell.
func isBulk(hello []byte) bool {
	const class, classBulk = 6, 3 // infra/rpc/transport/wire
	return bytes.HasPrefix(hello, []byte("URSN")) && len(hello) > class && hello[class] == classBulk
}

// run carries bytes until the sender has ended and everything has arrived, the
// receiver is gone, or ctx ends. The end itself travels as the bytes do.
func (p *pipe) run(ctx context.Context) {
	go p.collect(ctx)
	for {
		select {
		case piece, more := <-p.queue:
			if !more || !p.deliver(ctx, piece) {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// collect takes pieces from the sender. Pieces stay in order whatever their lag.
func (p *pipe) collect(ctx context.Context) {
	defer close(p.queue)
	var last time.Time
	data := make([]byte, pieceBytes)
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
		case p.queue <- piece{bytes.Clone(data[:n]), due}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// deliver waits for the piece's time and for the link to be open. A piece without
// bytes comes before the end, so that the end does not overtake a partition.
func (p *pipe) deliver(ctx context.Context, piece piece) bool {
	if !harness.Sleep(ctx, time.Until(piece.due)) || !p.awaitOpen(ctx) {
		return false
	}
	if len(piece.data) == 0 {
		return true
	}
	_, err := p.to.Write(piece.data)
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
