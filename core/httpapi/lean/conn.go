package lean

import (
	"bytes"
	"context"
	"net/http"
	"runtime/debug"
	"time"

	"ursula/core/httpapi/conns"
	"ursula/core/httpapi/writev"
)

// conn is a connection that this package serves itself, without net/http. Only the goroutine that serves the connection
// may use its fields.
type conn struct {
	server   *Server
	tcp      *conns.Conn
	out      *writev.Conn // writes to tcp
	input    input
	request  request
	body     body
	response response
}

func newConn(s *Server, tcp *conns.Conn) *conn {
	c := &conn{server: s, tcp: tcp, out: writev.New(tcp)}
	c.response.conn = c
	return c
}

// serve serves requests until one needs net/http, the client leaves or the server stops.
func (c *conn) serve() {
	ctx, cancel := context.WithCancel(c.server.ctx)
	defer cancel()
	defer c.server.forget(c)
	if c.input.open(c.tcp, c.server) != nil || !c.await() {
		c.end()
		return
	}
	ctx = context.WithValue(ctx, http.LocalAddrContextKey, c.tcp.LocalAddr()) // as net/http does
	c.request.start(writev.Context(conns.Context(ctx, c.tcp), c.out), c.tcp.RemoteAddr().String())
	c.response.header = make(http.Header)
	if c.serveRequests() {
		c.handOver()
		return
	}
	c.end()
}

// serveRequests serves the connection's requests one after another. It returns true if it stopped at a request that
// needs net/http, and false if the connection must be closed.
func (c *conn) serveRequests() (fallback bool) {
	for {
		size, length, err := c.request.parse(c.input.bytes())
		switch {
		case err == errIncomplete && c.input.more():
			continue
		case err != nil:
			return true
		}
		c.input.take(size)
		if !c.handle(length) || !c.next() {
			return false
		}
	}
}

// next waits for the next request, unless its first bytes have already arrived. Like net/http it skips the line ends
// that old clients send after the body of a POST. It returns false if the connection must be closed.
func (c *conn) next() bool {
	limit := 0
	if c.request.target.method == http.MethodPost {
		limit = 4
	}
	for len(c.input.bytes()) > 0 || c.await() {
		n := lineEnds(c.input.bytes(), limit)
		limit -= n
		if c.input.take(n); len(c.input.bytes()) > 0 {
			return true
		}
	}
	return false
}

// lineEnds counts the CRs and LFs at the beginning of data, up to limit.
func lineEnds(data []byte, limit int) int {
	return min(limit, len(data)-len(bytes.TrimLeft(data, "\r\n")))
}

// await waits for the first bytes of a request. It returns false if the connection must
// be closed.
func (c *conn) await() bool {
	now := time.Now()
	c.tcp.MarkIdle(now)
	if c.server.isDraining() {
		return false
	}
	return c.input.await(now) == nil && c.tcp.MarkActive()
}

// handle serves the parsed request, whose body has the given length. It reports whether another request may follow.
func (c *conn) handle(length int) (ok bool) {
	defer c.recovered()
	r := &c.request.current
	r.Body = c.body.open(&c.input, length)
	r.ContentLength = int64(length)
	c.response.start(r.Method)
	c.server.options.Handler.ServeHTTP(&c.response, r)
	return c.response.finish()
}

// recovered recovers from a handler's panic, and logs it unless it is http.ErrAbortHandler. It must be deferred. After
// a panic, the server closes the connection.
func (c *conn) recovered() {
	reason := recover()
	if reason == nil || reason == http.ErrAbortHandler {
		return
	}
	c.server.log.Error("handler panicked", "remote", c.tcp.RemoteAddr().String(),
		"panic", reason, "stack", string(debug.Stack()))
}

// dropBody discards the part of the body that the handler did not read. It reports whether it succeeded.
func (c *conn) dropBody() bool {
	if c.body.left == 0 {
		return true
	}
	scratch := c.server.blocks.Get(blockSize)
	defer c.server.blocks.Put(scratch)
	return c.body.drop(scratch[:blockSize])
}

// handOver passes the connection to net/http, together with the bytes of the current request that were already read.
func (c *conn) handOver() {
	rest := append([]byte(nil), c.input.bytes()...)
	c.input.release()
	if c.tcp.SetReadDeadline(time.Time{}) != nil || !c.server.fallback.offer(&replayed{c.tcp, rest}) {
		c.end()
	}
}

// end closes the connection, unless it is already closed.
func (c *conn) end() {
	c.input.release()
	_ = c.tcp.Close()
}
