package clients

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// plain appends without producer headers and never sends anything twice.
type plain struct{ baseClient }

// longBody is the size above which a server checks the stream before it reads the body of an
// append.
const longBody = 64 << 10

func (p *plain) step(ctx context.Context) {
	o := &linear.Op{Stream: p.world.pick(p.random), Kind: linear.Append, Token: p.token(), Size: p.size()}
	switch {
	case isPair(o.Stream) && p.chance(3):
		p.sendInvalidTransaction(ctx, o)
	case strings.HasPrefix(o.Stream, "reborn/") && p.chance(12):
		o.Size += longBody
		p.send(ctx, o)
	case slices.Contains(p.world.lasting, o.Stream) && p.chance(4):
		p.sendIfUnchanged(ctx, o)
	case slices.Contains(p.world.lasting, o.Stream) && p.chance(4):
		p.ask(ctx, o, inBatch(o))
		if o.Outcome == linear.OK {
			p.world.notes.count(kindBatch)
		}
	default:
		p.send(ctx, o)
	}
	p.pause(ctx, think)
}

// sendIfUnchanged appends on the condition that the stream still has the ETag that a HEAD returned.
func (p *plain) sendIfUnchanged(ctx context.Context, o *linear.Op) {
	seen := &linear.Op{Stream: o.Stream, Kind: linear.Head}
	reply := p.ask(ctx, seen, head(o.Stream))
	if seen.Outcome != linear.OK {
		return
	}
	o.Conditional, o.IfTail = true, seen.Tail
	p.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Append(ctx, o.Stream, linear.Payload(o.Token, o.Size), ifMatch(reply))
	})
}

func ifMatch(seen wire.Reply) wire.Field {
	return wire.Field{Name: "If-Match", Value: seen.Header.Get("ETag")}
}

// inBatch sends the two halves of an append as a batch. If the batch is not atomic, readers find a
// torn append.
func inBatch(o *linear.Op) request {
	var body []byte
	for half := range slices.Chunk(linear.Payload(o.Token, o.Size), (o.Size+1)/2) {
		body = append(binary.BigEndian.AppendUint32(body, uint32(len(half))), half...)
	}
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		reply, err := node.Append(ctx, "__ds/append-batch/"+o.Stream, body)
		if answers := answersOf(reply); reply.OK() && len(answers) == 2 {
			reply.Status = max(answers[0].Status, answers[1].Status)
			reply.Header.Set("Stream-Next-Offset", answers[1].Next)
		}
		return reply, err
	}
}

func (p *plain) send(ctx context.Context, o *linear.Op) {
	p.ask(ctx, o, write(o))
	if o.Outcome == linear.Closed {
		p.world.withdraw(o.Stream)
	}
}

// sendInvalidTransaction sends a transaction that must fail because one of its streams is missing.
// It is not recorded, so the checker reports any bytes that it stores as invented.
func (p *plain) sendInvalidTransaction(ctx context.Context, o *linear.Op) {
	p.try(ctx, p.anyNode(), o, transact(o, append(pairStreams(), "missing")...))
	if o.Outcome == linear.OK {
		p.world.notes.violation("%v: a transaction without one of its streams", o)
	}
}

// rangeProducer is the producer whose appends take three sequence numbers each.
const rangeProducer = 3

// write appends to a stream, or to both of a pair.
func write(o *linear.Op) request {
	if isPair(o.Stream) {
		return transact(o, pairStreams()...)
	}
	var fields []wire.Field
	if o.Producer > 0 {
		fields = wire.Producer(producerID(o.Producer), 0, o.Seq)
	}
	if o.Producer == rangeProducer {
		fields[2] = wire.Field{Name: "Producer-Seq-Range", Value: fmt.Sprintf("%d-%d", 3*o.Seq, 3*o.Seq+2)}
	}
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Append(ctx, o.Stream, linear.Payload(o.Token, o.Size), fields...)
	}
}

// producer appends with producer headers, and retries each append on random nodes until the
// response is definite.
type producer struct {
	baseClient
	number  int            // producer number in the history
	next    map[string]int // the producer's next number in each stream
	pending *linear.Op
	open    bool // an attempt of the pending append has an unknown outcome
	// abandoned lists the streams in whose next incarnation an attempt with an unknown outcome may
	// still use its sequence number.
	abandoned []string
}

func (p *producer) unfinished() bool { return p.pending != nil }

func (p *producer) step(ctx context.Context) {
	if p.pending == nil {
		stream := p.world.pick(p.random)
		if slices.Contains(p.abandoned, stream) {
			p.pause(ctx, think)
			return
		}
		p.open, p.pending = false, &linear.Op{
			Stream: stream, Kind: linear.Append, Token: p.token(), Size: p.size(),
			Producer: p.number, Seq: p.next[stream],
		}
	}
	attempt := *p.pending
	p.ask(ctx, &attempt, write(&attempt))
	if attempt.Outcome == linear.Unknown || attempt.Outcome == linear.Refused {
		p.open = p.open || attempt.Outcome == linear.Unknown
		p.pause(ctx, retryPause)
		return
	}
	p.answered(&attempt)
	p.pause(ctx, think)
}

// answered clears the pending append. A gap means that the stream was recreated, so the sequence
// restarts at 0.
func (p *producer) answered(o *linear.Op) {
	p.pending = nil
	switch o.Outcome {
	case linear.OK, linear.Repeated:
		p.next[o.Stream]++
	case linear.Gap, linear.Absent:
		p.next[o.Stream] = 0
		if p.open {
			p.abandoned = append(p.abandoned, o.Stream)
		}
	case linear.Closed:
		p.world.withdraw(o.Stream)
	}
}

func producerID(number int) string { return "producer-" + string(rune('a'+number)) }

// bulkWriter sends large appends without retries, to force segment rotation, eviction and the
// detection of a full disk. It moves to a new stream before the current one outgrows a single
// response.
type bulkWriter struct {
	baseClient
	bulk    int // see Options
	stream  string
	created bool
	sent    int
}

const (
	defaultBulk = 60_000
	bulkAppends = 10 // appends to one stream, on average
)

func newBulkWriter(p baseClient, bulk int) *bulkWriter {
	p.heavy = true
	return &bulkWriter{baseClient: p, bulk: bulk}
}

func (h *bulkWriter) step(ctx context.Context) {
	switch {
	case h.stream == "":
		h.stream = h.world.name("hauled")
	case !h.created:
		o := &linear.Op{Stream: h.stream, Kind: linear.Create}
		h.create(ctx, o)
		h.created = answered(o)
	default:
		h.write(ctx)
	}
	h.pause(ctx, think)
}

func (h *bulkWriter) write(ctx context.Context) {
	o := &linear.Op{Stream: h.stream, Kind: linear.Append, Token: h.token(), Size: h.bulk/2 + h.random.IntN(h.bulk)}
	h.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Append(ctx, o.Stream, linear.Payload(o.Token, o.Size))
	})
	h.sent += o.Size
	if h.sent > bulkAppends*h.bulk {
		h.stream, h.created, h.sent = "", false, 0
	}
}
