package natsd

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/stream"
)

// client receives events from a server: the one in this process, or at an edge that of a node. It
// reconnects by itself, because nats.go blocks all users of a connection while it does so.
type client struct {
	token       string // empty at an edge
	deliver     func(*stream.Event)
	onAwareness func([]byte) // takes awareness packets; may be nil
	log         *slog.Logger
	inbox       chan *nats.Msg
	conn        atomic.Pointer[nats.Conn] // the newest one; nil before the first
	// serving means that conn is open; unlike conn's own methods, reading this never waits for a
	// write.
	serving  atomic.Bool
	subCount atomic.Int64       // subscriptions on conn, excluding awareness
	changed  *dirty.Set[string] // subjects whose subscription may have to begin or end
	packets  packets

	count Stats // a Node counts here too

	mu     sync.Mutex
	wanted map[string]func([]byte) // by subject; the function is nil for tail events
	subs   map[string]*nats.Subscription

	stop context.CancelFunc
	work sync.WaitGroup
}

// start connects in the background, and again whenever the connection ends.
func (c *client) start(inbox int, open func(context.Context) (net.Conn, error)) {
	ctx, stop := context.WithCancel(context.Background())
	c.stop = stop
	c.inbox, c.changed = make(chan *nats.Msg, inbox), dirty.NewSet[string]()
	c.wanted, c.subs = make(map[string]func([]byte)), make(map[string]*nats.Subscription)
	c.packets.queue = make(chan packet, maxPackets)
	if c.onAwareness != nil {
		c.addSubscription(announcements, c.onAwareness)
	}
	c.work.Go(func() { c.receive(ctx) })
	c.work.Go(func() {
		for {
			if err := c.serve(ctx, open); err != nil {
				c.log.Debug("nats client", "error", err)
			}
			c.changed.Take() // the next connection subscribes to all that is wanted
			if backoff.Sleep(ctx, reconnectPause+rand.N(reconnectPause)) != nil {
				return
			}
		}
	})
}

// reconnectPause is the least pause between two attempts to connect, and the most that jitter adds.
const reconnectPause = 100 * time.Millisecond

// serve connects, and keeps the connection's subscriptions as wanted until it or ctx ends. It also
// publishes the awareness packets, and an announcement only after the subscriptions that precede
// it.
func (c *client) serve(ctx context.Context, open func(context.Context) (net.Conn, error)) error {
	opening, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	closed := make(chan struct{})
	conn, err := nats.Connect("", nats.InProcessServer(opener(func() (net.Conn, error) { return open(opening) })),
		nats.Token(c.token), nats.NoReconnect(), nats.NoEcho(), nats.SkipSubjectValidation(), nats.IgnoreDiscoveredServers(),
		nats.ClosedHandler(func(*nats.Conn) { close(closed) }),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { c.log.Debug("nats client", "error", err) }))
	if err != nil {
		return err
	}
	defer conn.Close()
	c.packets.discard()
	c.serving.Store(true)
	defer c.serving.Store(false)
	c.conn.Store(conn)
	c.mu.Lock()
	clear(c.subs)
	c.subCount.Store(0)
	for subject := range c.wanted {
		c.changed.Mark(subject)
	}
	c.mu.Unlock()
	queue, pause := c.packets.queue, time.NewTimer(0) // queue is nil during a pause
	defer pause.Stop()
	for {
		select {
		case <-c.changed.Kicked():
			c.adjustChanged(conn)
		case first := <-queue:
			c.publishPacket(conn, first)
			for range len(queue) {
				c.publishPacket(conn, <-queue)
			}
			queue = nil
			pause.Reset(packetPause)
		case <-pause.C:
			queue = c.packets.queue
		case <-closed:
			return conn.LastError()
		case <-ctx.Done():
			return nil
		}
	}
}

func (c *client) publishPacket(conn *nats.Conn, p packet) {
	if p.subject == announcements {
		c.adjustChanged(conn)
	}
	c.packets.publish(conn, p)
}

func (c *client) adjustChanged(conn *nats.Conn) {
	for subject := range c.changed.Take() {
		c.adjust(conn, subject)
	}
}

// adjust subscribes or unsubscribes, which may block. Both fail only when the connection has ended.
// Above maxSubscriptions it does not subscribe, and the feed's syncs deliver the changes. Awareness
// has no such fallback, so it is exempt from that limit.
func (c *client) adjust(conn *nats.Conn, subject string) {
	c.mu.Lock()
	_, wanted := c.wanted[subject]
	held := c.subs[subject]
	c.mu.Unlock()
	if held != nil && !wanted {
		_ = held.Unsubscribe()
		held = nil
	} else if held == nil && wanted && (isAwareness(subject) || c.subCount.Load() < maxSubscriptions) {
		held, _ = conn.ChanSubscribe(subject, c.inbox)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.subs)
	c.subs[subject] = held
	if held == nil {
		delete(c.subs, subject)
	}
	if !isAwareness(subject) {
		c.subCount.Add(int64(len(c.subs) - before))
	}
}

// Interest asks other nodes for the events of a stream.
func (c *client) Interest(name stream.Name) { c.addSubscription(subjectOf(name), nil) }

// addSubscription subscribes to a subject. receive gets its messages, and must not block. It is nil
// for tail events.
func (c *client) addSubscription(subject string, receive func([]byte)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted[subject] = receive
	c.changed.Mark(subject)
}

// Uninterest undoes Interest.
func (c *client) Uninterest(name stream.Name) { c.unsubscribe(subjectOf(name)) }

func (c *client) unsubscribe(subject string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.wanted, subject)
	c.changed.Mark(subject)
}

// subscribed reports whether this process has a subscription to a subject.
func (c *client) subscribed(subject string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.subs[subject] != nil
}

// Connected reports whether there is a connection to a server.
func (c *client) Connected() bool {
	conn := c.conn.Load()
	return conn != nil && conn.IsConnected()
}

// Received returns the number of events that were delivered.
func (c *client) Received() uint64 { return uint64(c.count.Received.Load()) }

// receive delivers messages until ctx ends.
func (c *client) receive(ctx context.Context) {
	for {
		select {
		case m := <-c.inbox:
			c.dispatch(m)
		case <-ctx.Done():
			return
		}
	}
}

func (c *client) dispatch(m *nats.Msg) {
	c.mu.Lock()
	raw, wanted := c.wanted[m.Subject]
	c.mu.Unlock()
	if !wanted {
		return
	}
	if raw != nil {
		raw(m.Data)
		return
	}
	from, e, err := decodeMessage(m.Data)
	if err != nil {
		c.count.Refused.Add(1)
		c.log.Debug("event refused", "error", err)
		return
	}
	c.count.Received.Add(from.count())
	c.deliver(&e)
}

// close returns when the connection has ended and nothing is delivered any more.
func (c *client) close() {
	c.stop()
	c.work.Wait()
}

// EdgeOptions configure an Edge. Open and Deliver are required.
type EdgeOptions struct {
	// Open opens a stream to the server of any node, and should try another node each time. It must
	// return when its context ends.
	Open      func(ctx context.Context) (net.Conn, error)
	Deliver   func(*stream.Event) // see Options.Deliver
	Awareness func([]byte)        // see Options.Awareness
	Logger    *slog.Logger        // see Options.Logger
}

// Edge receives the events of a cluster in a process without a server. It is a client of one node's
// server, and moves to another when that connection ends. Its methods may be called concurrently,
// and only Close waits.
type Edge struct{ client }

// StartEdge starts an edge's client. No node has to be reachable yet.
func StartEdge(o EdgeOptions) (*Edge, error) {
	if o.Open == nil || o.Deliver == nil {
		return nil, ErrOptions
	}
	e := &Edge{client{deliver: o.Deliver, onAwareness: o.Awareness, log: cmp.Or(o.Logger, slog.New(slog.DiscardHandler))}}
	e.start(defaultInbox, o.Open)
	return e, nil
}

// Close ends the connection.
func (e *Edge) Close() { e.close() }

// opener implements nats.InProcessConnProvider.
type opener func() (net.Conn, error)

func (open opener) InProcessConn() (net.Conn, error) { return open() }
