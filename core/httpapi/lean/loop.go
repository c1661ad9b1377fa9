package lean

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/socket"
	"ursula/core/httpapi/async"
)

// loop is an event loop. In each iteration it reads the sockets with new input, submits their
// appends together, and writes the responses of those that have completed. Other goroutines use
// only its mailbox, conns, largeBlocks and exchanges.
type loop struct {
	mailbox
	server  *Server
	handler async.Handler // nil if Options.Async is nil

	conns int // number of connections; guarded by Server.mu

	polled  map[uint32]*conn // by socket.Event.Key
	lastKey uint32
	now     time.Time // start of the current iteration

	largeBlocks atomic.Int32 // held by its connections; see input.grow
	pipelined   int          // requests in progress that follow another one on their connection
	exchanges   sync.Pool    // pool of *exchange
}

func newLoop(s *Server) *loop {
	l := &loop{server: s, polled: make(map[uint32]*conn), wake: make(chan struct{}, 1)}
	if s.options.Async != nil {
		l.handler = s.options.Async()
	}
	return l
}

// start starts the loop's goroutine. sockets says whether its connections will have sockets to
// poll.
func (l *loop) start(sockets bool) {
	if sockets {
		var err error
		if l.poller, err = socket.NewPoller(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			l.server.log.Warn("cannot poll sockets: each connection takes a goroutine", "error", err)
		}
	}
	go l.run()
}

// yieldEvery is how often a loop yields its processor. If all loops are busy, the goroutines that
// they have woken would otherwise wait for preemption. Yielding in every iteration would wake a
// thread each time.
const yieldEvery = 2 * time.Millisecond

func (l *loop) run() {
	if l.poller != nil {
		defer l.poller.Close()
	}
	var messages []message
	var yielded time.Time
	for {
		events := l.wait()
		buggify.Delay("lean: before a round")
		l.now = time.Now()
		for _, e := range events {
			if c := l.polled[e.Key]; c != nil {
				c.onInput(e.More)
			}
		}
		l.submit() // before the responses, so that the disk works while they are written
		messages = l.take(messages)
		if !l.deliver(messages) {
			return
		}
		l.submit()
		if l.now.Sub(yielded) > yieldEvery {
			yielded = l.now
			runtime.Gosched()
		}
	}
}

func (l *loop) submit() {
	if l.handler != nil {
		l.handler.Submit()
	}
}

// deliver passes messages to their connections. It returns false if the loop must stop.
func (l *loop) deliver(messages []message) bool {
	// Mark all completions first, so that a connection's responses share one write.
	for _, m := range messages {
		if m.kind == completed {
			m.exchange.completed = true
		}
	}
	for _, m := range messages {
		switch m.kind {
		case opened:
			m.conn.onOpen()
		case completed:
			m.conn.onCompletion()
		case returned:
			m.conn.advance()
		case expired:
			m.conn.onTimer()
		case closed:
			m.conn.onInput(true) // the read fails
		case stopped:
			return false
		}
	}
	return true
}

// watch registers a connection with the poller. If that is impossible, c.key stays 0.
func (l *loop) watch(c *conn) {
	if l.poller == nil || c.input.raw == nil {
		return
	}
	for l.lastKey++; l.lastKey == 0 || l.polled[l.lastKey] != nil; {
		l.lastKey++
	}
	c.net.OnClose(func() { l.post(message{kind: closed, conn: c}) })
	if l.poller.Add(c.input.raw, l.lastKey) == nil {
		c.key, l.polled[l.lastKey] = l.lastKey, c
	}
}

func (l *loop) unwatch(c *conn) {
	c.net.OnClose(nil)
	if c.key != 0 {
		l.poller.Remove(c.input.raw)
		delete(l.polled, c.key)
	}
}
