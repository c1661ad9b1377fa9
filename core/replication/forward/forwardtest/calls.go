// Package forwardtest delivers the calls between the nodes of a test in memory.
//
// It maps node ids to servers. The Links that the caller provides decide the delay and loss of each
// message.
package forwardtest

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	"ursula/core/base/rpc"

	"ursula/core/replication/forward"
)

// Links simulates the network between nodes. Carry is called for each message, and may delay it, or
// return an error to drop it.
type Links interface {
	Carry(ctx context.Context, from, to string) error
}

// Calls is an in-memory transport for the calls between nodes. All methods may be called
// concurrently.
type Calls struct {
	links Links

	mu      sync.Mutex
	servers map[string]*forward.Server
	oneWay  sync.WaitGroup
}

// New returns a Calls without nodes, whose messages travel over the given links.
func New(links Links) *Calls { return &Calls{links: links, servers: make(map[string]*forward.Server)} }

// Serve makes s handle the calls to node. A nil s makes the node unreachable.
func (c *Calls) Serve(node string, s *forward.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers[node] = s
}

// From returns the rpc.Caller of a node.
func (c *Calls) From(node string) rpc.Caller { return caller{c, node} }

// Wait returns when all messages sent with Notify have been handled or lost.
func (c *Calls) Wait() { c.oneWay.Wait() }

type caller struct {
	calls *Calls
	node  string
}

// Call implements rpc.Caller.
func (c caller) Call(ctx context.Context, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	sent := bytes.Join(payload, nil)
	server := c.calls.server(peer)
	if server == nil {
		return nil, fmt.Errorf("%w: %s", rpc.ErrUnreachable, peer)
	}
	if err := c.calls.links.Carry(ctx, c.node, peer); err != nil {
		return nil, err
	}
	answer, err := dispatch(ctx, server, m, c.node, sent)
	if err != nil {
		return nil, err
	}
	return answer, c.calls.links.Carry(ctx, peer, c.node)
}

// CallUntil implements rpc.Caller. It is like Call, but abandons the call when the channel u.Cancel
// is closed, provided that u.Retryable marks the request as safe to repeat.
//
// The real transport also abandons a request that it has not sent yet. This fake does not need that
// case, because it sends every request at once.
func (c caller) CallUntil(ctx context.Context, u rpc.Until, peer string, m rpc.Method, payload ...[]byte) ([]byte, error) {
	if u.Retryable {
		var leave context.CancelFunc
		ctx, leave = context.WithCancel(ctx)
		defer leave()
		go func() {
			select {
			case <-u.Cancel:
				leave()
			case <-ctx.Done():
			}
		}()
	}
	return c.Call(ctx, peer, m, payload...)
}

// dispatch passes a call to the server s, and returns the response. Like the real transport, it
// first offers an rpc.Propose call to the asynchronous Server.Begin. Other calls, and those that
// Begin declines, go to Server.Answer.
func dispatch(ctx context.Context, s *forward.Server, m rpc.Method, from string, payload []byte) ([]byte, error) {
	r := reply{answer: make(chan []byte, 1), sent: make(chan struct{})}
	if m != rpc.Propose || !s.Begin(payload, r) {
		return s.Answer(withoutValues{ctx}, m, from, payload)
	}
	select {
	case <-r.sent:
		return <-r.answer, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// reply is a forward.Reply that passes the response to a waiting goroutine.
type reply struct {
	answer chan []byte
	sent   chan struct{}
}

// Answer implements forward.Reply.
func (r reply) Answer(answer []byte) { r.answer <- answer }

// Send implements forward.Reply.
func (r reply) Send() { close(r.sent) }

// Notify implements rpc.Caller.
func (c caller) Notify(peer string, m rpc.Method, payload []byte) bool {
	sent := bytes.Clone(payload)
	c.calls.oneWay.Go(func() { _, _ = c.Call(context.Background(), peer, m, sent) })
	return true
}

func (c *Calls) server(node string) *forward.Server {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.servers[node]
}

// withoutValues imitates the context that a handler on another node gets: it keeps the caller's
// cancellation, and drops all values.
type withoutValues struct{ context.Context }

// Value implements context.Context.
func (withoutValues) Value(any) any { return nil }
