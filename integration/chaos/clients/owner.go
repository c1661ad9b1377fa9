package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// Owned is a stream that has one writer at a time.
type Owned struct {
	Name    string
	Last    *Write
	Pending bool // Last has no answer yet

	offset  string // end offset of the last acknowledged write
	forked  bool   // a fork may keep the name in use after a deletion
	retried bool   // an earlier attempt of a request may still be in progress
}

// NewOwned returns a stream that does not exist yet.
func NewOwned(name string) *Owned { return &Owned{Name: name, Last: new(Write)} }

// Acknowledged returns the last write that was answered.
func (s *Owned) Acknowledged() *Write {
	if s.Pending {
		return s.Last.Before
	}
	return s.Last
}

// Reset continues the stream from a state that a read has found, with the offset that the read
// returned. No request may be in progress.
func (s *Owned) Reset(to *Write, offset string) {
	s.Last, s.offset, s.Pending, s.retried = to, offset, false, false
}

// Owner is the only writer of some streams, which it creates, appends to, forks and deletes. It
// repeats each request until it has an answer, so the states of a stream form one sequence.
//
// Its methods return the write, which is nil if nothing has changed. They also return it if ctx
// ends before the answer. Any other error is a wrong answer.
type Owner struct {
	client  *Client
	streams []*Owned
	random  *rand.Rand
	closes  bool // some appends close their stream
}

// NewOwner returns an Owner whose choices follow from random. Retries do not change them.
func NewOwner(client *Client, streams []*Owned, random *rand.Rand) *Owner {
	return &Owner{client: client, streams: streams, random: random}
}

// Step repeats the write that has no answer, or chooses another one.
func (o *Owner) Step(ctx context.Context) (*Write, error) {
	if s := o.pending(); s != nil {
		return o.send(ctx, s, s.Last)
	}
	s, other := o.streams[o.random.IntN(len(o.streams))], o.streams[o.random.IntN(len(o.streams))]
	exists, dice := s.Last.Life != nil, o.random.IntN(12)
	switch {
	case exists && !s.Last.Closes && (dice > 0 || s.retried):
		return o.send(ctx, s, s.Last.appended(o.client.token(), o.closes && dice == 1))
	case s.retried:
		return nil, nil // a late request would hit the next stream of this name
	case exists:
		return o.send(ctx, s, &Write{Before: s.Last, Stream: s.Name, Kind: linear.Delete})
	case dice < 5 && other.Last.Life != nil:
		return o.Fork(ctx, s, other)
	}
	return o.Create(ctx, s)
}

// Create creates a stream with a first record.
func (o *Owner) Create(ctx context.Context, s *Owned) (*Write, error) {
	return o.send(ctx, s, s.Last.creation(s.Name, o.client.token()))
}

// Fork creates a stream as a fork at the tail of source.
func (o *Owner) Fork(ctx context.Context, s, source *Owned) (*Write, error) {
	w := s.Last.fork(s.Name, o.client.token(), source.Last)
	w.forkAt, source.forked = source.offset, true
	return o.send(ctx, s, w)
}

// Append appends a record, and reads it back.
func (o *Owner) Append(ctx context.Context, s *Owned) (*Write, error) {
	return o.send(ctx, s, s.Last.appended(o.client.token(), false))
}

func (o *Owner) pending() *Owned {
	for _, s := range o.streams {
		if s.Pending {
			return s
		}
	}
	return nil
}

// crashed records that no earlier attempt of a request is in progress.
func (o *Owner) crashed() {
	for _, s := range o.streams {
		s.retried = false
	}
}

func (o *Owner) send(ctx context.Context, s *Owned, w *Write) (*Write, error) {
	s.Last, s.Pending = w, true
	began := time.Now()
	reply, attempts, err := o.client.repeat(ctx, w.Op, w.request)
	w.Took += time.Since(began)
	w.Attempts += attempts
	s.retried = s.retried || attempts > 1 || err != nil
	if err != nil {
		return w, err
	}
	s.Pending = false
	if w.Kind == linear.Create && reply.Status == http.StatusConflict && s.forked {
		s.Last = w.Before
		return nil, nil
	}
	if !w.accepts(reply) {
		return w, fmt.Errorf("%w: %s %s (%v), attempt %d: %v at %q", errAnswer, w.Kind, s.Name, w, w.Attempts, reply, reply.Next())
	}
	from := s.offset
	s.offset, w.Offset = reply.Next(), reply.Next()
	if w.Kind != linear.Append {
		return w, nil
	}
	return w, o.readBack(ctx, w, from)
}

func (w *Write) request(ctx context.Context, node *wire.Client) (wire.Reply, error) {
	switch {
	case w.Kind == linear.Delete:
		return node.Delete(ctx, w.Stream)
	case w.Kind == linear.Append:
		return node.Append(ctx, w.Stream, w.Body(), w.Fields()...)
	case w.Forked != nil:
		return node.Create(ctx, w.Stream, nil, wire.ForkOf(w.Source, w.forkAt, 0)...)
	}
	return node.Create(ctx, w.Stream, w.Body())
}

// accepts reports whether a definite answer is right. An earlier attempt may have taken effect.
func (w *Write) accepts(reply wire.Reply) bool {
	if w.Kind == linear.Delete {
		return reply.OK() || reply.Gone() && w.Attempts > 1
	}
	at, err := wire.Position(reply.Next())
	return reply.OK() && err == nil && at == w.Tail && (w.Kind == linear.Append || reply.Status == http.StatusCreated || w.Attempts > 1)
}

func (o *Owner) readBack(ctx context.Context, w *Write, from string) error {
	page, err := o.client.node().Read(ctx, w.Stream, from)
	if !definite(page, err) {
		return nil // the node is down
	}
	if !page.OK() || !bytes.Equal(page.Body, w.Body()) {
		return fmt.Errorf("%w: read %s from %s: got %.100s, want %v", errAnswer, w.Stream, from, page, w.Token)
	}
	w.From, w.ETag = from, page.Header.Get("ETag")
	return nil
}

// ownerWorker adapts an Owner to the worker interface.
type ownerWorker struct {
	baseClient
	owner *Owner
}

func newOwnerWorker(p baseClient) *ownerWorker {
	c, nodes := &ownerWorker{baseClient: p}, p.clone()
	client := &Client{id: p.id, notes: p.world.notes, node: func() *wire.Client { return p.world.nodes[nodes.anyNode()-1] }}
	c.owner = &Owner{client: client, random: p.random, closes: true}
	for range 4 {
		c.owner.streams = append(c.owner.streams, NewOwned(p.world.name("owned")))
	}
	return c
}

func (c *ownerWorker) unfinished() bool { return c.owner.pending() != nil }

func (c *ownerWorker) step(ctx context.Context) {
	if _, err := c.owner.Step(ctx); errors.Is(err, errAnswer) {
		c.world.notes.violation("%v", err)
	}
	c.pause(ctx, think)
}
