package conns

import (
	"cmp"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
)

// Options configure a Listener.
type Options struct {
	// Max is the highest number of open connections; 0 means no limit.
	Max int

	// KeepUsed is how long a connection is not evicted after a request, because its client
	// may be sending the next one. At most 10 s.
	KeepUsed time.Duration

	// Refusal is the complete HTTP response to a connection above the limit.
	Refusal []byte

	// TLS secures the refusals, if the server secures its connections. Clients must be able
	// to agree on HTTP/1.1.
	TLS *tls.Config

	Log *slog.Logger // nil discards
}

// Listener accepts TCP connections as *Conn. It returns other connections unchanged and
// does not count them.
type Listener struct {
	net.Listener
	options Options
	began   time.Time
	refused [MaxRefused]*net.TCPConn // of the goroutine in Accept
	closing sync.Once
	closed  chan struct{}

	evictions atomic.Int64
	refusals  atomic.Int64

	mu    sync.Mutex
	conns []*Conn
	next  int // index at which the next search for an idle connection begins
}

// New returns a listener over l, which it closes with itself.
func New(l net.Listener, options Options) *Listener {
	options.Log = cmp.Or(options.Log, slog.New(slog.DiscardHandler))
	return &Listener{Listener: l, options: options, began: time.Now(), closed: make(chan struct{})}
}

// Accept returns the next connection. It fails only if the listener is closed, and
// retries after other errors. Only one goroutine may call it.
func (l *Listener) Accept() (net.Conn, error) {
	pause := backoff.Backoff{Schedule: backoff.Schedule{First: 5 * time.Millisecond, Longest: time.Second}}
	for {
		conn, err := l.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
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

// recover waits before the next attempt. It closes an idle connection, because the
// process may have run out of file descriptors.
func (l *Listener) recover(err error, pause time.Duration) {
	l.options.Log.Warn("cannot accept connections", "error", err, "pause", pause)
	l.evict()
	select {
	case <-time.After(pause):
	case <-l.closed:
	}
}

// Close stops accepting. Connections stay open.
func (l *Listener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// admit counts a connection in, or refuses it and returns nil.
func (l *Listener) admit(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	boundUnsent(tcp)
	c := &Conn{TCPConn: tcp, listener: l}
	c.idleSince(time.Now())
	if l.add(c) || l.evict() && l.add(c) {
		return c
	}
	l.refuse(tcp)
	return nil
}

func (l *Listener) add(c *Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.options.Max > 0 && len(l.conns) >= l.options.Max {
		return false
	}
	c.place = len(l.conns)
	l.conns = append(l.conns, c)
	return true
}

// remove removes a connection from l.conns.
func (l *Listener) remove(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := len(l.conns) - 1
	l.conns[c.place] = l.conns[last]
	l.conns[c.place].place = c.place
	l.conns[last] = nil
	l.conns = l.conns[:last]
}

// Stats are counts of a listener.
type Stats struct {
	Open    int   // connections
	Evicted int64 // idle connections that others have replaced since the start
	Refused int64 // connections above the limit since the start
}

// Stats returns the current counts.
func (l *Listener) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Stats{len(l.conns), l.evictions.Load(), l.refusals.Load()}
}
