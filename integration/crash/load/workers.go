package load

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"ursula/integration/crash/record"
	"ursula/integration/harness"
	"ursula/integration/wire"
)

// plain appends without producer headers and never sends anything twice: what
// was not answered stays unknown.
type plain struct {
	common
	id, seq int
}

func (p *plain) step(ctx context.Context) error {
	stream := p.world.pick(p.random)
	if stream == nil {
		return pause(ctx)
	}
	id := record.ID{Writer: p.id, Seq: p.seq}
	p.seq++
	send := stream.Send(id)
	reply, err := p.world.client.Append(ctx, stream.Name, record.Payload(id, p.size()))
	switch {
	case err != nil:
		return err
	case reply.OK():
		send.Acknowledge(reply.Next())
		p.world.tally.appends.Add(1)
	case refused(reply):
		send.Refuse()
	default:
		return pause(ctx)
	}
	return nil
}

// producer appends with producer headers and sends the same append until it is
// answered, over as many lives of the server as that takes.
type producer struct {
	common
	id, seq int
	next    map[*record.Stream]int // the next producer sequence of each stream
	owed    *debt
}

// debt is an append without an answer so far.
type debt struct {
	stream  *record.Stream
	id      record.ID
	body    []byte
	seq     int
	closing bool
	tries   int
}

func newProducer(b common) *producer {
	return &producer{common: b, id: b.world.writer(), next: map[*record.Stream]int{}}
}

func (p *producer) owes() bool { return p.owed != nil }

func (p *producer) step(ctx context.Context) error {
	if p.owed == nil {
		p.owed = p.draw()
	}
	if p.owed == nil {
		return pause(ctx)
	}
	d := p.owed
	d.tries++
	if d.closing {
		d.stream.Closure.Ask() // on every try: an audit between two tries settles it
	}
	send := d.stream.Send(d.id)
	reply, err := p.world.client.Append(ctx, d.stream.Name, d.body, d.fields(p.id)...)
	if err != nil {
		return err
	}
	if reply.Unsure() || reply.Status == tooMany {
		return pause(ctx)
	}
	p.owed = nil
	p.settle(d, send, reply)
	return nil
}

func (p *producer) draw() *debt {
	stream := p.world.pick(p.random)
	if stream == nil {
		return nil
	}
	d := &debt{stream: stream, id: record.ID{Writer: p.id, Seq: p.seq}, seq: p.next[stream]}
	d.body = record.Payload(d.id, p.size())
	d.closing = p.chance(400)
	p.seq++
	return d
}

func (d *debt) fields(writer int) []wire.Field {
	fields := wire.Producer(fmt.Sprintf("producer-%d", writer), 0, d.seq)
	if d.closing {
		fields = append(fields, wire.Closing())
	}
	return fields
}

// settle notes the answer. A refusal of a repeated append says nothing about the
// first try: the stream may have been closed or deleted after that succeeded.
func (p *producer) settle(d *debt, send *record.Send, reply wire.Reply) {
	switch {
	case reply.OK():
		p.next[d.stream]++
		if d.tries > 1 && reply.Status != fresh {
			p.world.tally.recognised.Add(1)
		}
		send.Acknowledge(ending(reply))
		p.world.tally.appends.Add(1)
		if d.closing {
			d.stream.Closure.Acknowledge()
		}
	case reply.Header.Get("Producer-Expected-Seq") != "" || reply.Header.Get("Producer-Epoch") != "":
		d.stream.Forgot(fmt.Sprintf("producer %d was told %v on number %d", p.id, reply, d.seq))
	case d.tries == 1:
		send.Refuse()
	}
}

// ending is where the append ends, "" when the server recognised a repeated
// append, for then it names the tail.
func ending(reply wire.Reply) string {
	if reply.Status != fresh {
		return ""
	}
	return reply.Next()
}

// Closers, deleters and forkers act once in so many steps.
const (
	closeOnce  = 80
	deleteOnce = 25
	forkOnce   = 20
)

// creator makes streams, some with a first append in the body, and repeats a
// creation until it is answered.
type creator struct {
	common
	id, seq int
	owed    *birth
}

type birth struct {
	stream *record.Stream
	body   []byte
	id     record.ID
	fields []wire.Field
}

func (c *creator) owes() bool { return c.owed != nil }

func (c *creator) step(ctx context.Context) error {
	if c.owed == nil && !c.world.room(c.world.limit/3) {
		return pause(ctx)
	}
	if c.owed == nil {
		c.owed = c.draw()
	}
	b := c.owed
	b.stream.Creation.Ask()
	var send *record.Send
	if b.body != nil {
		send = b.stream.Send(b.id)
	}
	reply, err := c.world.client.Create(ctx, b.stream.Name, b.body, b.fields...)
	if err != nil {
		return err
	}
	if !reply.OK() {
		return pause(ctx)
	}
	b.stream.Creation.Acknowledge()
	if send != nil {
		send.Acknowledge("")
	}
	c.owed = nil
	c.world.born(b.stream)
	return nil
}

func (c *creator) draw() *birth {
	b := &birth{stream: c.world.enlist(nil), id: record.ID{Writer: c.id, Seq: c.seq}}
	c.seq++
	if c.chance(2) {
		b.body = record.Payload(b.id, c.size())
	}
	return b
}

// closer closes streams now and then, without a last append.
type closer struct{ common }

func (c *closer) step(ctx context.Context) error {
	stream := c.world.pick(c.random)
	if stream == nil || !c.chance(closeOnce) {
		return pause(ctx)
	}
	stream.Closure.Ask()
	reply, err := c.world.client.Append(ctx, stream.Name, nil, wire.Closing())
	if err == nil && reply.OK() {
		c.world.tally.closures.Add(1)
		stream.Closure.Acknowledge()
	}
	return err
}

// deleter deletes streams now and then.
type deleter struct{ common }

func (d *deleter) step(ctx context.Context) error {
	stream := d.world.pick(d.random)
	if stream == nil || !d.chance(deleteOnce) {
		return pause(ctx)
	}
	d.world.doom(stream)
	stream.Removal.Ask()
	reply, err := d.world.client.Delete(ctx, stream.Name)
	if err == nil && reply.OK() {
		d.world.tally.deletions.Add(1)
		stream.Removal.Acknowledge()
	}
	return err
}

// forker reads a stream and forks it at the end of what it read, or at some byte
// before.
type forker struct{ common }

func (f *forker) step(ctx context.Context) error {
	source := f.world.pick(f.random)
	if source == nil || !f.world.room(0) || !f.chance(forkOnce) {
		return pause(ctx)
	}
	page, err := f.world.client.Read(ctx, source.Name, "-1")
	if err != nil || !page.OK() || len(page.Body) == 0 {
		return err
	}
	source.Saw(page.Body)
	offset, sub, inherited := page.Next(), 0, page.Body
	if f.chance(2) {
		sub = 1 + f.random.IntN(len(page.Body))
		offset, inherited = wire.Start, page.Body[:sub]
	}
	fork := f.world.enlist(inherited)
	fork.Creation.Ask()
	reply, err := f.world.client.Create(ctx, fork.Name, nil, wire.ForkOf(source.Name, offset, sub)...)
	switch {
	case err != nil:
		return err
	case reply.OK():
		f.world.tally.forks.Add(1)
		fork.Creation.Acknowledge()
		f.world.born(fork)
	case refused(reply):
		fork.Creation.Refuse()
	}
	return nil
}

const (
	fresh   = http.StatusOK // a producer's append that was not known before
	tooMany = http.StatusTooManyRequests
)

// idle is how long a worker waits that found nothing to do.
const idle = 2 * time.Millisecond

// pause keeps a worker from spinning while there is nothing to do.
func pause(ctx context.Context) error {
	harness.Sleep(ctx, idle)
	return ctx.Err()
}

// batches is after how many events a reader turns to another stream.
const batches = 300

// reader follows a stream live and notes the bytes that it was given, of which a
// crash must not take any back.
type reader struct{ common }

func (r *reader) step(ctx context.Context) error {
	stream := r.world.pick(r.random)
	if stream == nil {
		return pause(ctx)
	}
	var seen []byte
	var err error
	if r.chance(2) {
		seen, err = r.follow(ctx, stream.Name)
	} else {
		seen, err = r.poll(ctx, stream.Name)
	}
	stream.Saw(seen)
	return err
}

func (r *reader) follow(ctx context.Context, name string) ([]byte, error) {
	tail, err := r.world.client.Follow(ctx, name, "-1")
	if refusal := (*wire.StatusError)(nil); errors.As(err, &refusal) {
		return nil, pause(ctx)
	}
	if err != nil {
		return nil, err
	}
	defer tail.Close()
	var seen []byte
	for range batches {
		batch, err := tail.Next()
		seen = append(seen, batch.Data...)
		if err != nil || batch.Closed {
			return seen, nil // the next request tells whether the server lives
		}
	}
	return seen, nil
}

func (r *reader) poll(ctx context.Context, name string) ([]byte, error) {
	var seen []byte
	offset := "-1"
	for range batches {
		page, err := r.world.client.Poll(ctx, name, offset)
		if err != nil {
			return seen, err
		}
		if !page.OK() {
			return seen, pause(ctx)
		}
		seen = append(seen, page.Body...)
		offset = page.Next()
		if page.Closed() {
			break
		}
	}
	return seen, nil
}
