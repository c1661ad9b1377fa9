package conns

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/fair"
	"ursula/core/base/stats"
)

// Options configure a Listener.
type Options struct {
	// Max returns the limit on open connections. It is called for each new connection, so the limit
	// may change over time. If Max is nil, there is no limit.
	Max func() int

	// KeepUsed is how long a connection is protected from eviction after it has served a request.
	// During that time its client may already be sending the next request. Values above 10 s count
	// as 10 s.
	KeepUsed time.Duration

	// HeadBytes limits the total memory for request heads (request line and headers) in net/http,
	// not counting the first 4 KiB of each. At the limit, a connection with a longer head is
	// closed. It requires TrackState. 0 means no limit.
	HeadBytes int64

	// UnreadBytes limits the total memory for HTTP/2 bodies that net/http has received and handlers
	// have not read, not counting 4 KiB and one read of each connection. Window is the most that
	// one connection can hold. They require TrackState and TrackRequests. 0 means no limit.
	UnreadBytes int64
	Window      int

	// Refusal is the complete HTTP response to a connection above the limit.
	Refusal []byte

	// Spare makes the listener accept up to MaxRefused connections above the limit, instead of
	// sending Refusal. The HTTP server must then call Conn.Charge for each request. Charge decides
	// whether such a connection may stay.
	Spare bool

	Log *slog.Logger // nil discards
}

// Listener is a net.Listener that limits the number of open TCP connections. It returns each of
// them as a *Conn. A connection that is not TCP is returned unchanged, and does not count against
// the limit.
type Listener struct {
	net.Listener
	options Options
	began   time.Time
	// refused is a ring of the latest refused connections; only the goroutine in Accept uses it.
	refused [MaxRefused]*net.TCPConn
	retired atomic.Bool // the listening socket is closed
	closing sync.Once
	closed  chan struct{}

	count  Stats
	heads  atomic.Int64 // see Options.HeadBytes
	unread atomic.Int64 // see Options.UnreadBytes

	mu     sync.Mutex
	conns  []*Conn
	spares [MaxRefused]*Conn // connections accepted above the limit; see Options.Spare
	next   int               // index at which the next search for an idle connection begins
}

// New returns a Listener that wraps l. Closing it also closes l.
func New(l net.Listener, options Options) *Listener {
	options.Log = cmp.Or(options.Log, slog.New(slog.DiscardHandler))
	return &Listener{Listener: l, options: options, began: time.Now(), closed: make(chan struct{})}
}

// Accept returns the next connection. It fails only if the listener is closed, and
// retries after other errors. Only one goroutine may call it.
func (l *Listener) Accept() (net.Conn, error) {
	pause := backoff.Backoff{First: 5 * time.Millisecond, Longest: time.Second}
	for {
		conn, err := l.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			if l.retired.Load() {
				<-l.closed
			}
			return nil, err
		case err != nil:
			l.recover(err, pause.Next())
			continue
		}
		pause.Reset()
		if conn = l.admit(conn); conn != nil {
			return conn, nil
		}
	}
}

// recover handles a failed Accept. It closes an idle connection, because the process may have run
// out of file descriptors. Then it waits for the given pause before Accept is tried again.
func (l *Listener) recover(err error, pause time.Duration) {
	l.options.Log.Warn("cannot accept connections", "error", err, "pause", pause)
	l.evict()
	select {
	case <-time.After(pause):
	case <-l.closed:
	}
}

// Close stops accepting connections. Those that were already accepted stay open.
func (l *Listener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return l.Retire()
}

// admit registers a new connection, and returns the connection for Accept to return. If there is no
// room for the connection, admit refuses it and returns nil.
func (l *Listener) admit(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	boundUnsent(tcp)
	c := &Conn{TCPConn: tcp, listener: l, accepted: time.Now(), address: fair.Anonymous(tcp.RemoteAddr().String())}
	c.idleSince(c.accepted)
	if l.options.Spare {
		l.admitSpare(c)
		return c
	}
	for !l.add(c) { // if the limit was lowered, several connections may have to be evicted
		if !l.evict() {
			l.refuse(tcp)
			return nil
		}
	}
	return c
}

func (l *Listener) limit() int {
	if l.options.Max == nil {
		return math.MaxInt
	}
	return l.options.Max()
}

func (l *Listener) add(c *Conn) bool {
	limit := l.limit()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.conns) >= limit {
		return false
	}
	c.index = len(l.conns)
	l.conns = append(l.conns, c)
	return true
}

func (l *Listener) remove(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.spare.Load() {
		if l.spares[c.index] == c {
			l.spares[c.index] = nil
		}
		return
	}
	last := len(l.conns) - 1
	l.conns[c.index] = l.conns[last]
	l.conns[c.index].index = c.index
	l.conns[last] = nil
	l.conns = l.conns[:last]
}

// Stats holds the connection statistics of a Listener.
type Stats struct {
	Open    int           // open connections within the limit
	Evicted stats.Counter // connections closed to make room for others, since the listener started
	Refused stats.Counter // refusals because of the limit, since the listener started
}

// Stats returns the current counts.
func (l *Listener) Stats() Stats {
	s := stats.Snapshot(&l.count)
	l.mu.Lock()
	defer l.mu.Unlock()
	s.Open = len(l.conns)
	return s
}

// searchLimit is how many connections the listener examines at most when it looks for one to evict.
// If more are open, it may miss the one that has been idle for longest.
const searchLimit = 256

// evictTries is how many connections Listener.evict tries to close before it gives up. A try fails
// if the idle connection receives a request just before it would be closed.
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
			l.count.Evicted.Add(1)
			return true
		}
	}
	return false
}

// longestIdle examines up to searchLimit connections, and returns the one that has been idle for
// longest. It returns nil if all that it examined are active, or are protected by Options.KeepUsed.
// Each call continues where the last one ended, so that all connections are examined eventually.
func (l *Listener) longestIdle() (found *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := l.usedSince()
	for range min(searchLimit, len(l.conns)) {
		l.next = (l.next + 1) % len(l.conns)
		c := l.conns[l.next]
		if state := c.state.Load(); state > 0 && state <= since {
			found, since = c, state
		}
	}
	return found
}

// usedSince returns the value of Conn.state above which an idle connection is protected by
// Options.KeepUsed.
func (l *Listener) usedSince() int64 {
	return int64(time.Since(l.began) + usedBonus - min(l.options.KeepUsed, usedBonus))
}

// MaxRefused is the most connections that a listener keeps open above its limit, either to send
// them Options.Refusal or as spare connections. A listener needs that many file descriptors in
// addition to Options.Max.
const MaxRefused = 32

// refusalWait limits each of the two waits on a connection that the listener refuses. The listener
// first waits for the request. After sending the refusal, it waits again, so that the client can
// read the response.
const refusalWait = time.Second

// refuse starts a goroutine that sends Options.Refusal to the client and then closes the
// connection.
//
// That goroutine first waits for the request (see sendRefusal), so refused connections stay open
// for a while. To keep at most MaxRefused of them open, refuse closes the oldest. That one has had
// the most time to send its request.
func (l *Listener) refuse(c *net.TCPConn) {
	oldest := &l.refused[l.countRefusal()%MaxRefused]
	if *oldest != nil {
		_ = (*oldest).Close()
	}
	*oldest = c
	go sendRefusal(c, l.options.Refusal)
}

func (l *Listener) countRefusal() int64 {
	n := l.count.Refused.Add(1)
	if n == 1 {
		l.options.Log.Warn("refusing connections: the limit is reached", "max", l.options.Max())
	}
	return n
}

// sendRefusal answers a refused connection with the given response, and closes it. It waits for the
// start of the request before it responds, because some clients ignore a response that arrives
// earlier. Afterwards it discards the rest of the request. Closing with unread bytes would send a
// TCP reset, and the client might then lose the response.
func sendRefusal(c *net.TCPConn, response []byte) {
	defer func() { _ = c.Close() }()
	_ = c.SetReadDeadline(time.Now().Add(refusalWait))
	_, _ = c.Read(make([]byte, 512))
	_, _ = c.Write(response)
	_ = c.CloseWrite()
	_ = c.SetReadDeadline(time.Now().Add(refusalWait))
	_, _ = io.Copy(io.Discard, c)
}
