package follow

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"ursula/core/httpapi/sse"
	"ursula/core/store"
)

// flushAt is the number of buffered bytes at which SSE events are sent without waiting for more.
const flushAt = 16 << 10

// The capacity of the buffer of unsent events. Up to freeBuffer, it needs no reservation.
const (
	freeBuffer = 4 << 10
	maxBuffer  = store.PieceBytes
)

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

	out     sse.Writer // unsent events, in a pooled buffer; that is nil if there are none
	release func()     // releases the reservation of the buffer; nil without one

	silent bool // nothing was sent since the last tick
	broken bool
}

// open prepares to send SSE events to a client. It returns a context and the conn that buffers the
// events. The context is canceled when a send fails, when the request is no longer allowed, or when
// Client.Lifetime has passed. The caller must call conn.close.
func (s *Server) open(ctx context.Context, client *Client) (context.Context, *conn) {
	c := &conn{Client: client, server: s, request: ctx, tick: time.NewTicker(max(s.options.Heartbeat/2, time.Millisecond))}
	ctx, c.end = context.WithCancel(ctx)
	c.out.Sink = c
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

func (c *conn) write(text string) {
	c.prepare(len(text))
	c.out.Literal(text)
}

// prepare provides a buffer for about n more bytes. It is called between events.
//
// The request may hold pages, so waiting for the memory of a buffer could block requests on each
// other. Without that memory, the bytes pass through a small buffer in several writes.
func (c *conn) prepare(n int) {
	buffers := &c.server.buffers
	size := buffers.Capacity(min(len(c.out.Buffer)+n, maxBuffer))
	if size <= cap(c.out.Buffer) {
		return
	}
	var release func()
	if size > freeBuffer {
		var reserved bool
		if release, reserved = c.ReserveBuffer(size); !reserved {
			c.flush()
			size = freeBuffer
		}
	}
	larger := append(buffers.Get(size), c.out.Buffer...)
	c.dropBuffer()
	c.out.Buffer, c.release = larger, release
}

func (c *conn) dropBuffer() {
	c.server.buffers.Put(c.out.Buffer)
	if c.release != nil {
		c.release()
	}
	c.out.Buffer, c.release = nil, nil
}

// errBroken ends the spills of a connection that has failed.
var errBroken = errors.New("the connection is broken")

// Spill implements sse.Sink.
func (c *conn) Spill(p []byte) error {
	if !c.broken && c.Begin(p) == nil {
		return nil
	}
	c.broken = true
	c.end()
	return errBroken
}

// begin starts an SSE event. The caller writes the event's data, about n bytes, to c.out, and then
// calls conn.finish.
func (c *conn) begin(event string, n int) {
	c.prepare(n + eventOverhead)
	c.out.Literal("event: ")
	c.out.Literal(event)
	c.out.Literal("\ndata:")
}

// writePieces continues an event with the JSON messages of a page that is at its first piece. If
// loading a piece fails or takes pieceWait, the connection ends inside the event, which the client
// discards.
func (c *conn) writePieces(page *store.Page) {
	for !c.broken {
		if c.out.JSON(page.Parts); page.Last() {
			return
		}
		c.sendBegun()
		c.broken = c.broken || c.advance(page) != nil
	}
	c.end()
}

// sendBegun sends the buffer, which ends inside an event. It keeps the last byte, which may be the
// comma after the last message.
func (c *conn) sendBegun() {
	unsent := c.out.Buffer
	last := len(unsent) - 1
	if c.Spill(unsent[:last]) == nil {
		c.out.Buffer = append(unsent[:0], unsent[last])
	}
}

// maxEscaped is the most bytes that a byte of text takes in a JSON string.
const maxEscaped = len(`\u0000`)

// writeText writes valid UTF-8 as the content of a JSON string, in parts that fit into the buffer.
func (c *conn) writeText(text []byte) {
	for len(text) > 0 && !c.broken {
		c.out.Room(min(maxEscaped*len(text), sse.MinBuffer))
		n := min(len(text), c.out.Free()/maxEscaped)
		n -= store.UnfinishedRune(text[:n])
		quoted := marshal(string(text[:n]))
		c.out.Bytes(quoted[1 : len(quoted)-1])
		text = text[n:]
	}
}

func (c *conn) advance(page *store.Page) error {
	ctx, cancel := context.WithTimeout(c.request, pieceWait)
	defer cancel()
	return c.Advance(ctx, page)
}

func (c *conn) finish() {
	c.out.Literal(sse.End)
	if len(c.out.Buffer) >= flushAt {
		c.flush()
	}
}

// event buffers an SSE event of the given type, whose data is the JSON encoding of document.
func (c *conn) event(event string, document any) { c.encodedEvent(event, marshal(document)) }

// encodedEvent buffers an SSE event of the given type, whose data is one line.
func (c *conn) encodedEvent(event string, data []byte) {
	c.begin(event, len(data))
	c.out.Bytes(data)
	c.finish()
}

func (c *conn) flush() {
	if c.out.Buffer == nil {
		return
	}
	c.broken = c.broken || c.Send(c.out.Buffer) != nil
	if c.broken {
		c.end()
	}
	c.dropBuffer()
	c.silent = false
}

// marshal returns the JSON encoding of value, which contains no newline. Use it only for values
// whose encoding cannot fail, such as strings and this package's types.
func marshal(value any) []byte {
	text, _ := json.Marshal(value) // strings, numbers and booleans never fail
	return text
}
