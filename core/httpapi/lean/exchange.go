package lean

import (
	"net/http"
	"runtime/debug"

	"ursula/core/httpapi/async"
)

// exchange is a request with its response. A loop reuses exchanges for all of its connections,
// which keeps them in the CPU's cache, and keeps idle connections small.
type exchange struct {
	conn         *conn
	request      request
	head, length int // sizes of the request's head and body
	body         body
	response     response

	responder async.Responder // nil unless the async.Handler has accepted the request
	completed bool

	// private keeps the exchange with its connection once Options.Handler has seen it. A reference
	// that outlives the handler, such as a reverse proxy's to the body, must never reach another
	// client's request.
	private bool
}

func (l *loop) newExchange(c *conn) *exchange {
	if x := c.private; x != nil {
		c.private = nil
		return x
	}
	x, ok := l.exchanges.Get().(*exchange)
	if !ok {
		x = new(exchange)
	}
	x.conn = c
	x.request.start(c.ctx, c.remote)
	return x
}

func (x *exchange) release() {
	if x.private {
		x.conn.private = x
	} else {
		x.conn.loop.exchanges.Put(x)
	}
}

// parse parses the head at the beginning of data. The errors are those of request.parse.
func (x *exchange) parse(data []byte) (err error) {
	x.head, x.length, err = x.request.parse(data)
	x.request.current.ContentLength = int64(x.length)
	return err
}

func (x *exchange) size() int    { return x.head + x.length }
func (x *exchange) isPost() bool { return x.request.target.method == http.MethodPost }

// serve passes the request at the start of the input to Options.Handler, and sends the response. It
// may block. It reports whether another request may follow.
func (x *exchange) serve() (ok bool) {
	defer x.recoverPanic()
	c, r := x.conn, &x.request.current
	c.input.takeRequest(x.head, x.isPost())
	r.Body = x.body.open(&c.input, x.length)
	x.response.start(x)
	x.private, x.response.upload = true, &x.body
	c.server.options.Handler.ServeHTTP(&x.response, r)
	return x.response.finish() && x.body.drop()
}

// prepare offers the next buffered request to the loop's handler, and consumes its bytes if the
// handler accepts it.
func (x *exchange) prepare(pipelined bool) (ok bool) {
	defer x.recoverPanic()
	c := x.conn
	x.response.start(x)
	x.responder = c.loop.handler.Prepare(x.response.header, async.Request{
		HTTP: &x.request.current, Body: c.input.bytes()[x.head:x.size()], Pipelined: pipelined, Completion: x,
	})
	if x.responder != nil {
		c.input.takeRequest(x.size(), true)
	}
	return x.responder != nil
}

// Complete implements async.Completion.
func (x *exchange) Complete() { x.conn.loop.post(message{kind: completed, conn: x.conn, exchange: x}) }

// respond adds the response of a completed request to the output. It reports whether another
// response may follow.
func (x *exchange) respond(last bool) (ok bool) {
	defer x.recoverPanic()
	responder := x.responder
	x.responder, x.completed = nil, false
	x.response.queued, x.response.followed = true, !last
	responder.Respond(&x.response)
	return x.response.finish()
}

// recoverPanic recovers from a handler's panic, and logs it unless it is http.ErrAbortHandler. It
// must be deferred.
func (x *exchange) recoverPanic() {
	reason := recover()
	if reason == nil || reason == http.ErrAbortHandler {
		return
	}
	x.conn.server.log.Error("handler panicked", "remote", x.conn.net.RemoteAddr().String(),
		"panic", reason, "stack", string(debug.Stack()))
}
