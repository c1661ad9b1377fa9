package clients

import (
	"context"
	"math"
	"slices"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// answered reports whether an operation needs no retry.
func answered(o *linear.Op) bool { return o.Outcome != linear.Unknown && o.Outcome != linear.Refused }

// present reports whether the operation took effect, in this attempt or in one whose response was
// lost.
func present(o *linear.Op) bool { return o.Outcome == linear.OK || o.Outcome == linear.Repeated }

func (p *baseClient) create(ctx context.Context, o *linear.Op, fields ...wire.Field) {
	p.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Create(ctx, o.Stream, nil, fields...)
	})
}

func closing(stream string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Append(ctx, stream, nil, wire.Closing())
	}
}

// closer creates a stream, lets other clients write to it for a while, and closes it. It closes its
// first stream immediately, so that every history contains a close.
type closer struct {
	baseClient
	stream  string
	created bool
	closed  bool // at least one close has succeeded
}

// closeOneIn is how many steps a stream stays open on average.
const closeOneIn = 30

func (c *closer) unfinished() bool { return !c.closed }

func (c *closer) step(ctx context.Context) {
	defer c.pause(ctx, think)
	switch {
	case c.stream == "":
		c.stream = c.world.name("closing")
	case !c.created:
		o := &linear.Op{Stream: c.stream, Kind: linear.Create}
		c.create(ctx, o)
		c.created = answered(o)
		if c.created {
			c.world.offer(c.stream)
		}
	case !c.closed, c.chance(closeOneIn):
		c.close(ctx)
	}
}

// close makes one attempt. Without a response, a later step retries.
func (c *closer) close(ctx context.Context) {
	o := &linear.Op{Stream: c.stream, Kind: linear.Close}
	c.ask(ctx, o, closing(o.Stream))
	if answered(o) {
		c.closed = c.closed || o.Outcome == linear.OK
		c.world.withdraw(c.stream)
		c.stream, c.created = "", false
	}
}

// recreator deletes and recreates streams.
type recreator struct {
	baseClient
	deleted bool // at least one deletion has succeeded
}

func (p *recreator) unfinished() bool { return !p.deleted }

func (p *recreator) step(ctx context.Context) {
	stream := p.world.pickReborn(p.random)
	if p.chance(3) {
		o := &linear.Op{Stream: stream, Kind: linear.Delete}
		p.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Delete(ctx, o.Stream)
		})
		p.deleted = p.deleted || o.Outcome == linear.OK
	} else {
		p.create(ctx, &linear.Op{Stream: stream, Kind: linear.Create})
	}
	p.pause(ctx, 4*think)
}

// reviver closes streams, and leaves them idle until edges can serve them from the object store.
// Then it recreates each through one server, and sends a long append through any. That server must
// not check the append against the closed stream.
type reviver struct {
	baseClient
	inactive []dormant // oldest first
}

type dormant struct {
	stream string
	since  time.Time
}

const (
	maxDormant = 12
	// dormancy is longer than an edge takes to load a checkpoint.
	dormancy = 15 * time.Second
)

// step gives up a stream after a request without an answer, which keeps its history short.
func (r *reviver) step(ctx context.Context) {
	defer r.pause(ctx, 20*think)
	var stream string
	server := r.anyNode()
	succeeds := func(node int, o linear.Op, send request) bool {
		o.Stream = stream
		r.try(ctx, node, &o, send)
		r.world.notes.add(o)
		return o.Outcome == linear.OK
	}
	create := func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Create(ctx, stream, nil) }
	switch {
	case len(r.inactive) > 0 && time.Since(r.inactive[0].since) >= dormancy:
		stream, r.inactive = r.inactive[0].stream, r.inactive[1:]
		remove := func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Delete(ctx, stream) }
		long := linear.Op{Stream: stream, Kind: linear.Append, Token: r.token(), Size: longBody + r.size()}
		if !succeeds(server, linear.Op{Kind: linear.Delete}, remove) || !succeeds(server, linear.Op{Kind: linear.Create}, create) ||
			!succeeds(r.anyNode(), long, write(&long)) {
			return
		}
		r.world.notes.count(kindRevival)
	case len(r.inactive) < maxDormant:
		stream = r.world.name("revived")
		if !succeeds(server, linear.Op{Kind: linear.Create}, create) {
			return
		}
	default:
		return
	}
	if succeeds(server, linear.Op{Kind: linear.Close}, closing(stream)) {
		r.inactive = append(r.inactive, dormant{stream, time.Now()})
	}
}

// forker reads a lasting stream and forks it at the end of what it read. A fork of a pair crosses
// buckets.
type forker struct {
	baseClient
	pending *linear.Op
	from    []wire.Field
	created bool // at least one fork has succeeded
}

func (f *forker) unfinished() bool { return f.pending != nil || !f.created }

func (f *forker) step(ctx context.Context) {
	defer f.pause(ctx, 10*think)
	if f.pending == nil && !f.draw(ctx) {
		return
	}
	attempt := *f.pending
	f.create(ctx, &attempt, slices.Clone(f.from)...)
	if answered(&attempt) {
		f.created = f.created || present(&attempt)
		f.world.offer(attempt.Stream)
		f.pending = nil
	}
}

func (f *forker) draw(ctx context.Context) bool {
	source := f.world.lasting[f.random.IntN(len(f.world.lasting))]
	sort := "fork"
	if f.chance(3) {
		source, sort = f.world.pairs[f.random.IntN(len(f.world.pairs))], "fork/copy"
	}
	read, path := &linear.Op{Stream: source, Kind: linear.Read}, paths(source)[0]
	reply := f.ask(ctx, read, f.world.toTail(path, "-1"))
	if read.Outcome != linear.OK || read.Torn != "" || !reply.UpToDate() || !f.world.mayFork(f.id) {
		return false
	}
	f.pending = &linear.Op{
		Stream: f.world.name(sort), Kind: linear.Create, Source: source, Inherits: read.Content, Base: read.Tail,
	}
	f.from = wire.ForkOf(path, reply.Next(), 0)
	return true
}

// tenant creates and deletes a bucket and its streams. Tenants share the bucket, so its deletion
// races with their creations.
type tenant struct{ baseClient }

func (t *tenant) step(ctx context.Context) {
	defer t.pause(ctx, 5*think)
	bucket, streams := t.world.bucket()
	if t.chance(6) {
		name := append(streams, bucket)[t.random.IntN(len(streams)+1)]
		t.list(ctx, name, name)
		return
	}
	if t.chance(2) {
		o := &linear.Op{Stream: bucket, Kind: linear.Create}
		if t.chance(2) {
			o.Kind = linear.Delete
		}
		t.change(ctx, o)
		return
	}
	o := &linear.Op{Stream: streams[t.random.IntN(len(streams))], Kind: linear.Delete}
	switch t.random.IntN(4) { // half of them deletions, so that the bucket is empty now and then
	case 0:
		o.Kind = linear.Create
	case 1:
		o.Kind, o.Token, o.Size = linear.Append, t.token(), t.size()
	}
	t.change(ctx, o)
}

func (t *tenant) change(ctx context.Context, o *linear.Op) {
	t.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		switch o.Kind {
		case linear.Create:
			return node.Create(ctx, o.Stream, nil)
		case linear.Append:
			return node.Append(ctx, o.Stream, linear.Payload(o.Token, o.Size))
		}
		return node.Delete(ctx, o.Stream)
	})
}

// ttlClient creates a stream with a TTL, uses it intermittently, and creates another when it has
// expired. It never retries a creation, because a retry after the expiry would start a second
// incarnation.
type ttlClient struct {
	baseClient
	ttl    time.Duration // whole seconds
	shared bool          // others use the stream, too
	stream string
}

// The client pauses in one of idleOneIn steps, for a time proportional to the smaller of the TTL
// and idleScale.
const (
	idleOneIn = 8
	idleScale = 3 * time.Second
)

// ttlAboveSkew returns a TTL longer than the clock skew.
func ttlAboveSkew(skew time.Duration) time.Duration {
	return time.Duration(math.Ceil(skew.Seconds())+2) * time.Second
}

func (m *ttlClient) step(ctx context.Context) {
	switch {
	case m.stream == "":
		m.createStream(ctx)
	case m.chance(idleOneIn):
		m.pause(ctx, min(m.ttl, idleScale)*3/4) // twice that at most
		m.read(ctx, linear.Head, head(m.stream))
	case m.chance(3):
		m.read(ctx, linear.Read, m.world.toTail(m.stream, "-1"))
	default:
		m.write(ctx)
	}
	m.pause(ctx, 5*think)
}

func (m *ttlClient) createStream(ctx context.Context) {
	o := &linear.Op{Stream: m.world.name("mayfly"), Kind: linear.Create, TTL: m.ttl}
	m.create(ctx, o, wire.TTL(m.ttl))
	if o.Outcome != linear.OK {
		m.pause(ctx, retryPause)
		return
	}
	m.stream = o.Stream
	if m.shared {
		m.world.offer(o.Stream)
	}
}

func (m *ttlClient) read(ctx context.Context, kind linear.Kind, send request) {
	o := &linear.Op{Stream: m.stream, Kind: kind}
	m.ask(ctx, o, send)
	m.dropIfExpired(ctx, o)
}

func (m *ttlClient) write(ctx context.Context) {
	o := &linear.Op{Stream: m.stream, Kind: linear.Append, Token: m.token(), Size: m.size()}
	m.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Append(ctx, o.Stream, linear.Payload(o.Token, o.Size))
	})
	m.dropIfExpired(ctx, o)
}

// dropIfExpired abandons the stream if o found it expired. It sends one more HEAD, since another
// node's clock may be behind.
func (m *ttlClient) dropIfExpired(ctx context.Context, o *linear.Op) {
	if o.Outcome == linear.Absent {
		m.ask(ctx, &linear.Op{Stream: m.stream, Kind: linear.Head}, head(m.stream))
		m.world.withdraw(m.stream)
		m.stream = ""
	}
}
