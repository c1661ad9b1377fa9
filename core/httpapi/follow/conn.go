package follow

import (
	"context"
	"encoding/json"
	"time"

	"ursula/core/httpapi/sse"
	"ursula/core/store"
)

// flushAt is the number of buffered bytes at which SSE events are sent without waiting for more.
const flushAt = 16 << 10

// conn buffers the SSE events for one client, and sends them in batches. It does not close the
// network connection itself. To end the response, it cancels the context that Server.open returned.
// It is not safe for concurrent use.
type conn struct {
	*Client
	server  *Server
	request context.Context // outlasts Client.Lifetime, which must not cut an event short
	end     context.CancelFunc
	tick    *time.Ticker // fires twice per Options.Heartbeat
	expiry  *time.Timer  // nil until beginLifetime is called

	out    []byte // unsent events, in a pooled buffer; nil if there are none
	silent bool   // nothing was sent since the last tick
	broken bool
}

// open prepares to send SSE events to a client. It returns a context and the conn that buffers the
// events. The context is canceled when a send fails, when the request is no longer allowed, or when
// Client.Lifetime has passed. The caller must call conn.close.
func (s *Server) open(ctx context.Context, client *Client) (context.Context, *conn) {
	c := &conn{Client: client, server: s, request: ctx, tick: time.NewTicker(max(s.options.Heartbeat/2, time.Millisecond))}
	ctx, c.end = context.WithCancel(ctx)
	c.write(sse.Later)
	return ctx, c
}

// close cancels the connection's context and stops its timers. It then sends the buffered events,
// followed by an SSE "retry" field that makes an EventSource reconnect after only 100 ms.
func (c *conn) close() {
	c.end()
	c.tick.Stop()
	if c.expiry != nil {
		c.expiry.Stop()
	}
	c.write(sse.Last + "\n")
	c.flush()
}

// beginLifetime starts the timer that ends the connection after Client.Lifetime. Call it once the
// client has got a first event for every stream. Later calls do nothing.
func (c *conn) beginLifetime() {
	if c.expiry == nil {
		c.expiry = time.AfterFunc(c.Lifetime, c.end)
	}
}

// heartbeat is called at each tick of c.tick. If the request is no longer allowed, heartbeat ends
// the connection, so that a revocation also reaches an idle client. Otherwise it buffers an SSE
// comment if nothing was sent since the previous tick.
func (c *conn) heartbeat() {
	if c.MayFollow() != nil {
		c.end()
	} else if c.silent {
		c.write(":\n\n")
	}
	c.silent = true
}

func (c *conn) write(text string) { c.out = append(c.buffer(len(text)), text...) }

// buffer returns the buffer of unsent events, to which the caller will append about n bytes.
func (c *conn) buffer(n int) []byte {
	if c.out == nil {
		return c.server.buffers.Get(n)
	}
	return c.out
}

// begin starts an SSE event in the buffer of unsent events, and returns that buffer. The caller
// appends the event's data, about n bytes, and passes the result to conn.finish.
func (c *conn) begin(event string, n int) []byte {
	return append(append(append(c.buffer(n), "event: "...), event...), "\ndata:"...)
}

// appendPieces continues the event in out with the JSON messages of a page that is at its first
// piece. It sends each piece before it loads the next, and returns the bytes that are still unsent.
// If that fails or takes pieceWait, the connection ends inside the event, which the client
// discards.
func (c *conn) appendPieces(out []byte, page *store.Page) []byte {
	for !c.broken {
		if out = sse.AppendJSON(out, page.Parts); page.Last() {
			return out
		}
		last := len(out) - 1 // kept back, because it may be the comma after the last message
		c.broken = c.Begin(out[:last]) != nil || c.advance(page) != nil
		out = append(out[:0], out[last])
	}
	c.end()
	return out
}

func (c *conn) advance(page *store.Page) error {
	ctx, cancel := context.WithTimeout(c.request, pieceWait)
	defer cancel()
	return c.Advance(ctx, page)
}

func (c *conn) finish(out []byte) {
	c.out = append(out, sse.End...)
	if len(c.out) >= flushAt {
		c.flush()
	}
}

// event buffers an SSE event of the given type, whose data is the JSON encoding of document.
func (c *conn) event(event string, document any) { c.finish(appendJSON(c.begin(event, 0), document)) }

func (c *conn) flush() {
	if c.out == nil {
		return
	}
	c.broken = c.broken || c.Send(c.out) != nil
	if c.broken {
		c.end()
	}
	c.server.buffers.Put(c.out)
	c.out, c.silent = nil, false
}

// appendJSON appends the JSON encoding of value to dst. The encoding contains no newline. Use
// appendJSON only for values whose encoding cannot fail, such as strings and this package's types.
func appendJSON(dst []byte, value any) []byte {
	text, _ := json.Marshal(value) // strings, numbers and booleans never fail
	return append(dst, text...)
}
