package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

const (
	// timeout is how long a client waits for a response before it tries another node.
	timeout = 2 * time.Second
	// think is the mean pause between two requests of one worker.
	think = 10 * time.Millisecond
	// retryPause is the mean pause before a retry.
	retryPause = 50 * time.Millisecond
	// backoff is the mean pause after a 503.
	backoff = 200 * time.Millisecond
	// recovery is how long a cluster may take to serve everything again after its last fault.
	recovery = 30 * time.Second
)

// worker is a client that the workload runs step by step in one goroutine.
type worker interface {
	// step performs one operation, or continues a pending one.
	step(ctx context.Context)
	// awaitStep waits until the next step is due.
	awaitStep(ctx context.Context)
}

// finisher is a worker with operations that must complete before the history ends.
type finisher interface {
	worker
	unfinished() bool
}

// baseClient is the state common to all workers. It is not safe for concurrent use.
type baseClient struct {
	id     int
	world  *world
	random *rand.Rand
	seq    int // number of the next append
	idle   int // the client is this many times less active than others

	only  int  // the node that gets all its requests; 0 for any
	heavy bool // the worker may write faster than a healthy cluster accepts
}

// request is one HTTP request to one node.
type request func(ctx context.Context, node *wire.Client) (wire.Reply, error)

// ask sends a request to a random node, records the operation and returns the raw reply.
func (p *baseClient) ask(ctx context.Context, o *linear.Op, send request) wire.Reply {
	reply := p.try(ctx, p.anyNode(), o, send)
	p.world.notes.add(*o)
	p.world.notes.count(KindsOf(o)...)
	if reply.Unsure() {
		p.pause(ctx, backoff)
	}
	return reply
}

func (p *baseClient) anyNode() int { return cmp.Or(p.only, p.random.IntN(len(p.world.nodes))+1) }

// try sends a request to a node and stores the result in o, without adding o to the history.
func (p *baseClient) try(ctx context.Context, node int, o *linear.Op, send request) wire.Reply {
	o.Client, o.Node, o.Invoked = p.id, node, p.world.notes.now()
	reply, err := p.call(ctx, node, string(o.Kind)+" "+o.Stream, send)
	p.world.notes.complete(o, reply, err)
	if p.world.tips != nil && o.Outcome == linear.Exists && !o.OnBucket() {
		// A deleted stream keeps its name while the brancher copies it.
		o.Outcome = linear.Refused
	}
	p.world.noteOutcome(o)
	if o.Kind == linear.Append && o.Outcome == linear.OK {
		p.world.marks.add(o, reply.Next())
	}
	return reply
}

// complete stores a response that has just arrived in o.
func (n *historyLog) complete(o *linear.Op, reply wire.Reply, err error) {
	o.Returned = n.now()
	violation := classify(o, reply, err)
	if o.Kind == linear.Read && err == nil && reply.OK() {
		if o.Outcome == linear.OK && !reply.UpToDate() {
			o.Outcome = linear.Part
		}
		if o.Outcome == linear.OK {
			o.Content, err = linear.Parse(reply.Body)
		} else {
			o.Excerpt, err = linear.Excerpt(0, reply.Body)
		}
		if err != nil {
			o.Torn = err.Error()
		}
	}
	if violation != "" {
		n.violation("%s", violation)
	}
}

// clone returns a copy of the client for another goroutine.
func (p *baseClient) clone() *baseClient {
	return &baseClient{id: p.id, world: p.world, random: rand.New(rand.NewPCG(p.random.Uint64(), 0))}
}

// chance returns true with probability 1/n.
func (p *baseClient) chance(n int) bool { return p.random.IntN(n) == 0 }

// size returns a random append size.
func (p *baseClient) size() int { return linear.MinSize + p.random.IntN(200) }

func (p *baseClient) token() linear.Token {
	p.seq++
	return linear.Token{Client: p.id, Seq: p.seq}
}

// pause waits about as long as mean, or until ctx ends.
func (p *baseClient) pause(ctx context.Context, mean time.Duration) {
	timer := time.NewTimer(time.Duration(p.random.Int64N(int64(2 * mean))))
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// classify sets the outcome, tail and closed flag of o from a response. It returns a description if
// the response is invalid.
func classify(o *linear.Op, reply wire.Reply, err error) (violation string) {
	if err != nil {
		o.Outcome, o.Note = failure(err), err.Error()
		return ""
	}
	o.Note = strconv.Itoa(reply.Status)
	if !reply.OK() {
		o.Note = fmt.Sprintf("%.300v", reply)
	}
	if !reply.OK() {
		return refusal(o, reply)
	}
	if reply.Stale() {
		o.Outcome = linear.Unknown // a stale response does not show the current state
		return ""
	}
	o.Outcome = linear.OK
	if repeated(o, reply.Status) {
		o.Outcome = linear.Repeated
	}
	if o.Kind == linear.Delete || o.OnBucket() {
		return ""
	}
	o.Closed = reply.Closed()
	o.Tail, err = wire.Position(reply.Next())
	if err != nil {
		return fmt.Sprintf("%v: %v", o, err)
	}
	if isPair(o.Stream) && o.Kind != linear.Append {
		return "" // the offset may be that of either stream
	}
	_, digits, _ := strings.Cut(reply.Next(), "_")
	if o.Incarnation, err = strconv.ParseUint(digits, 10, 64); err != nil {
		return fmt.Sprintf("%v: %v", o, err)
	}
	return ""
}

// failure is the outcome of a request without an answer.
func failure(err error) linear.Outcome {
	if errors.Is(err, wire.ErrNotSent) {
		return linear.Refused
	}
	return linear.Unknown
}

// repeated reports whether a successful status indicates a duplicate.
func repeated(o *linear.Op, status int) bool {
	switch {
	case o.Kind == linear.Create:
		return status != http.StatusCreated
	case o.Kind == linear.Append && o.Producer > 0:
		return status != http.StatusOK
	}
	return false
}

func refusal(o *linear.Op, reply wire.Reply) (violation string) {
	switch {
	case reply.Unsure():
		o.Outcome = linear.Unknown
	case reply.Status == http.StatusTooManyRequests || reply.Status == http.StatusRequestTimeout:
		o.Outcome = linear.Refused
	case reply.Gone():
		o.Outcome = linear.Absent
	case reply.Status == http.StatusConflict && o.Kind == linear.Create:
		o.Outcome = linear.Exists
	case reply.Status == http.StatusConflict && o.OnBucket():
		o.Outcome = linear.NotEmpty
	case reply.Status == http.StatusConflict && reply.Closed():
		o.Outcome = linear.Closed
	case reply.Status == http.StatusPreconditionFailed && o.Conditional:
		o.Outcome = linear.Unmet
	case reply.Header.Get("Producer-Expected-Seq") != "":
		o.Outcome = linear.Gap
	default:
		o.Outcome = linear.Unknown
		return fmt.Sprintf("%v: answered %v", o, reply)
	}
	return ""
}
