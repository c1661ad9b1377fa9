package clients

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// Session is a history whose requests the test chooses itself. It is safe for concurrent use.
type Session struct {
	notes *historyLog

	mu      sync.Mutex
	clients int
	tails   []linear.Tail
}

// NewSession begins an empty history.
func NewSession() *Session {
	return &Session{notes: &historyLog{begin: time.Now(), done: map[string]int{}}}
}

// Client returns a new client, which calls node before each request.
func (s *Session) Client(node func() *wire.Client) *Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients++
	return &Client{id: s.clients, notes: s.notes, node: node}
}

// ClientOf returns a new client of one node.
func (s *Session) ClientOf(node *wire.Client) *Client {
	return s.Client(func() *wire.Client { return node })
}

// Saw records the bytes that a live reader has received from the start of a stream.
func (s *Session) Saw(stream string, content []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tails = append(s.tails, linear.Tail{Reader: len(s.tails), Stream: stream, Content: string(content)})
}

// Ops returns the operations so far.
func (s *Session) Ops() []linear.Op {
	h, _ := s.notes.copy()
	return h.Ops
}

// Crashed records that all servers have crashed and restarted since the last request. See
// Workload.Crashed.
func (s *Session) Crashed() { s.notes.crashed() }

// Verify reads every stream on each node, and checks the history so far. No request may be in
// progress.
func (s *Session) Verify(ctx context.Context, nodes ...*wire.Client) error {
	var streams []string
	for _, o := range s.Ops() {
		streams = append(streams, o.Stream)
	}
	slices.Sort(streams)
	streams = slices.Compact(streams)
	finals := make([]linear.Final, len(nodes)*len(streams))
	var reads errgroup.Group
	reads.SetLimit(8)
	for i := range finals {
		node, stream := i/len(streams), streams[i%len(streams)]
		reads.Go(func() error {
			reader, o := &Client{notes: s.notes, node: func() *wire.Client { return nodes[node] }}, &linear.Op{Stream: stream, Kind: linear.Read}
			reply, err := reader.do(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.ReadAll(ctx, stream) })
			if o.Outcome != linear.OK && o.Outcome != linear.Absent {
				return fmt.Errorf("%w: read %s at node %d: %v, %v", errAnswer, stream, node+1, reply, err)
			}
			finals[i] = linear.Final{
				Node: node + 1, Stream: stream, Present: o.Outcome == linear.OK, Closed: o.Closed, Tail: o.Tail, Content: content(o, reply),
			}
			return nil
		})
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	h, violations := s.notes.copy()
	h.Finals, h.Tails = finals, s.tails
	return problems(&h, violations)
}

// searchLimit is far more than the search of one stream takes on a busy machine.
const searchLimit = 2 * time.Minute

// problems returns the first problems of a history. A search that times out is one.
func problems(h *linear.History, violations []string) error {
	const shown = 20
	verdict := linear.Check(h, searchLimit)
	var all []error
	for _, fault := range verdict.Faults {
		all = append(all, errors.New(fault.String()))
	}
	for _, stream := range verdict.Undecided {
		all = append(all, fmt.Errorf("%s: the search timed out", stream))
	}
	for _, violation := range violations {
		all = append(all, errors.New(violation))
	}
	return errors.Join(all[:min(len(all), shown)]...)
}

// Client sends requests one at a time, and records them in a history. Only the context limits their
// time.
type Client struct {
	id    int
	notes *historyLog
	node  func() *wire.Client
	seq   int            // sequence number of the last token
	next  map[string]int // the producer's next number in each stream
}

// Create sends one request that creates an empty stream.
func (c *Client) Create(ctx context.Context, stream string) (wire.Reply, error) {
	return c.do(ctx, &linear.Op{Stream: stream, Kind: linear.Create}, initialize(stream))
}

// Append sends one append without producer headers. Its size is between linear.MinSize and
// linear.MaxSize.
func (c *Client) Append(ctx context.Context, stream string, size int) (wire.Reply, error) {
	o := &linear.Op{Stream: stream, Kind: linear.Append, Token: c.token(), Size: size}
	return c.do(ctx, o, write(o))
}

// Produce repeats an append with producer headers until it is answered, and returns an error unless
// it was accepted. Only one client may call it for a stream, and not again after an error.
func (c *Client) Produce(ctx context.Context, stream string, size int) error {
	o := linear.Op{Stream: stream, Kind: linear.Append, Token: c.token(), Size: size, Producer: 1, Seq: c.next[stream]}
	reply, _, err := c.repeat(ctx, o, write(&o))
	if err != nil {
		return err
	}
	if !reply.OK() {
		return fmt.Errorf("%w: append %v to %s: %v", errAnswer, o.Token, stream, reply)
	}
	if c.next == nil {
		c.next = map[string]int{}
	}
	c.next[stream]++
	return nil
}

// Head sends one HEAD.
func (c *Client) Head(ctx context.Context, stream string) (wire.Reply, error) {
	return c.do(ctx, &linear.Op{Stream: stream, Kind: linear.Head}, head(stream))
}

// Delete sends one DELETE.
func (c *Client) Delete(ctx context.Context, stream string) (wire.Reply, error) {
	return c.do(ctx, &linear.Op{Stream: stream, Kind: linear.Delete}, remove(stream))
}

func remove(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Delete(ctx, stream) }
}

func (c *Client) token() linear.Token {
	c.seq++
	return linear.Token{Client: c.id, Seq: c.seq}
}

// do sends a request once, and records it as an operation.
func (c *Client) do(ctx context.Context, o *linear.Op, send request) (wire.Reply, error) {
	node := c.node()
	o.Client, o.Invoked = c.id, c.notes.now()
	reply, err := send(ctx, node)
	c.notes.complete(o, reply, err)
	if o.Outcome == linear.Exists {
		// A deleted stream keeps its name while it has forks, which the model does not know.
		o.Outcome = linear.Refused
	}
	c.notes.add(*o)
	return reply, err
}

// repeat sends a request until its answer is definite or ctx ends, and returns the number of
// attempts.
func (c *Client) repeat(ctx context.Context, o linear.Op, send request) (_ wire.Reply, attempts int, _ error) {
	for {
		attempt := o
		reply, err := c.do(ctx, &attempt, send)
		attempts++
		if definite(reply, err) && reply.Status != http.StatusTooManyRequests {
			return reply, attempts, nil
		}
		select {
		case <-ctx.Done():
			return reply, attempts, ctx.Err()
		case <-time.After(retryPause):
		}
	}
}
