package clients

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// arena is one or two streams on which all contenders work at once, so that other operations fall
// inside each request. The seed chooses the operations and their frequencies.
type arena struct {
	ttl      time.Duration // stream TTL; 0 if streams are deleted and recreated instead
	think    time.Duration // the mean pause of a contender
	visit    int           // operations on a stream before it is left idle
	idleTime time.Duration // the least time between two visits of a stream
	moves    []move        // an operation is listed as often as it is likely

	mu       sync.Mutex
	streams  []*contested
	inactive []*contested // oldest first
}

// contested is a stream of an arena. It is idle between visits, so that contention also hits
// streams that were flushed, checkpointed and evicted. It is abandoned before its history becomes
// too long to search.
type contested struct {
	name      string
	ready     bool // all contenders may use it
	ops, open int  // open counts the writes of unknown outcome
	backdated int  // reads that count as invoked edgeLag earlier

	idleSince time.Time // when the stream became idle
	// renewal is the time until which a stream with a TTL gets only HEAD requests, which do not
	// renew it.
	renewal time.Time
}

const (
	contenders = 4
	// The operations on one contested stream, and the writes of unknown outcome among them. Each of
	// the latter can double the search.
	maxContestedOps, maxContestedOpen = 120, 4
	// On a fast network, all backdated reads of a stream overlap, and each can double the search
	// too.
	maxBackdated = 12
	// edgeLag is how long an edge may serve a closed stream from the object store after its
	// deletion.
	edgeLag = time.Second
)

// move performs one kind of operation on o.Stream.
type move func(c *contender, ctx context.Context, o *linear.Op)

func newArena(random *rand.Rand, ttl time.Duration) *arena {
	a := &arena{ttl: ttl, think: []time.Duration{think / 2, 4 * think, 25 * think, 50 * think}[random.IntN(4)], streams: make([]*contested, 1+random.IntN(2))}
	// Edges read the object store with a lag of some seconds, so only the longer idle time lets
	// them serve a stream from there.
	a.visit, a.idleTime = maxContestedOps, []time.Duration{4 * time.Second, 15 * time.Second}[random.IntN(2)]
	add := func(weights []int, moves ...move) {
		for _, m := range moves {
			for range weights[random.IntN(len(weights))] {
				a.moves = append(a.moves, m)
			}
		}
	}
	add([]int{1, 2, 6}, (*contender).head, (*contender).read)
	add([]int{0, 1, 2, 4}, (*contender).append, (*contender).produce)
	if ttl == 0 {
		a.visit = []int{8, 12, 30, maxContestedOps}[random.IntN(4)]
		add([]int{1, 2}, (*contender).create, (*contender).create, (*contender).delete)
		add([]int{0, 1, 2, 3}, (*contender).close, (*contender).appendLong)
	} else {
		add([]int{1}, (*contender).append)
		a.think = ttl / 8
	}
	return a
}

// take returns a stream for one operation, and whether it is new.
func (a *arena) take(p *baseClient) (s *contested, fresh bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	i := p.random.IntN(len(a.streams))
	s = a.streams[i]
	if s != nil && s.ops%a.visit == 0 && s.ops < maxContestedOps {
		s.idleSince, a.inactive, a.streams[i] = time.Now(), append(a.inactive, s), nil
		if oldest := a.inactive[0]; time.Since(oldest.idleSince) >= a.idleTime {
			a.streams[i], a.inactive = oldest, a.inactive[1:]
		}
	}
	s = a.streams[i]
	if s == nil || s.ops >= maxContestedOps || s.open >= maxContestedOpen || s.backdated >= maxBackdated {
		sort := "contested"
		if a.ttl > 0 {
			sort = "mayfly"
		}
		s, fresh = &contested{name: p.world.name(sort)}, true
		a.streams[i] = s
	}
	s.ops++
	if !fresh && !s.ready {
		return nil, false
	}
	return s, fresh
}

// mayRenew reports whether an operation may renew the TTL of a stream. Renewals are aimed at the
// time around its expiry.
func (a *arena) mayRenew(s *contested, random *rand.Rand) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Now().Before(s.renewal) {
		return false
	}
	s.renewal = time.Now().Add(time.Duration((0.4 + 0.7*random.Float64()) * float64(a.ttl)))
	return true
}

// note counts the outcome of an operation. A stream with a TTL is created once, and replaced soon
// after its expiry.
func (a *arena) note(s *contested, o *linear.Op) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.ready = true
	switch {
	case a.ttl > 0 && (o.Outcome == linear.Absent || o.Kind == linear.Create && o.Outcome != linear.OK):
		s.ops = max(s.ops, maxContestedOps-3*contenders)
	case o.Outcome == linear.Unknown && o.Kind != linear.Head && o.Kind != linear.Read:
		s.open++
	case o.Closed && (o.Kind == linear.Head || o.Kind == linear.Read) && o.Returned-o.Invoked >= edgeLag:
		s.backdated++
	}
}

// contender works in an arena. It repeats only the appends of its producer.
type contender struct {
	baseClient
	arena    *arena
	producer int                  // producer number in the history
	next     map[string]int       // next sequence number in each stream
	pending  map[string]linear.Op // the append that has this number, if it was not answered
}

func newContender(p baseClient, a *arena, number int) *contender {
	return &contender{baseClient: p, arena: a, producer: number, next: map[string]int{}, pending: map[string]linear.Op{}}
}

func (c *contender) step(ctx context.Context) {
	defer c.pause(ctx, c.arena.think)
	s, fresh := c.arena.take(&c.baseClient)
	if s == nil {
		return
	}
	o, perform := &linear.Op{Stream: s.name}, c.arena.moves[c.random.IntN(len(c.arena.moves))]
	if renews := c.arena.mayRenew(s, c.random); fresh {
		perform = (*contender).create
	} else if !renews {
		perform = (*contender).head
	}
	perform(c, ctx, o)
	c.arena.note(s, o)
}

func (c *contender) create(ctx context.Context, o *linear.Op) {
	var fields []wire.Field
	o.Kind, o.TTL = linear.Create, c.arena.ttl
	if o.TTL > 0 {
		fields = append(fields, wire.TTL(o.TTL))
	}
	c.baseClient.create(ctx, o, fields...)
}

func (c *contender) delete(ctx context.Context, o *linear.Op) {
	o.Kind = linear.Delete
	c.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) { return node.Delete(ctx, o.Stream) })
}

func (c *contender) close(ctx context.Context, o *linear.Op) {
	o.Kind = linear.Close
	c.ask(ctx, o, closing(o.Stream))
}

func (c *contender) append(ctx context.Context, o *linear.Op) {
	o.Kind, o.Token, o.Size = linear.Append, c.token(), o.Size+c.size()
	c.ask(ctx, o, write(o))
}

func (c *contender) appendLong(ctx context.Context, o *linear.Op) {
	o.Size = longBody
	c.append(ctx, o)
}

func (c *contender) produce(ctx context.Context, o *linear.Op) {
	attempt, pending := c.pending[o.Stream]
	if !pending {
		attempt = linear.Op{Stream: o.Stream, Kind: linear.Append, Token: c.token(), Size: c.size(), Producer: c.producer, Seq: c.next[o.Stream]}
	}
	*o = attempt
	c.ask(ctx, o, write(o))
	if !answered(o) {
		c.pending[o.Stream] = attempt
		return
	}
	delete(c.pending, o.Stream)
	switch o.Outcome {
	case linear.OK, linear.Repeated:
		c.next[o.Stream]++
	case linear.Gap, linear.Absent:
		delete(c.next, o.Stream)
	}
}

func (c *contender) head(ctx context.Context, o *linear.Op) {
	o.Kind = linear.Head
	c.observe(ctx, o, head(o.Stream))
}

func (c *contender) read(ctx context.Context, o *linear.Op) {
	o.Kind = linear.Read
	send := fromStart(o.Stream)
	if c.arena.ttl > 0 { // a history does not show that the read of a part renews the TTL
		send = c.world.toTail(o.Stream, "-1")
	}
	c.observe(ctx, o, send)
}

// observe sends a read and records it. An edge may show a closed stream as it was edgeLag earlier,
// so such a read is backdated. An edge that reaches no node may be a minute stale, so during faults
// the read is discarded.
func (c *contender) observe(ctx context.Context, o *linear.Op, send request) {
	c.try(ctx, c.anyNode(), o, send)
	if o.Closed && c.world.edges {
		if !c.world.notes.settled() {
			return
		}
		o.Invoked -= edgeLag
	}
	c.world.notes.add(*o)
}
