package rafttransport

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// pipeline sends AppendEntries to one follower without waiting for each answer, on one
// connection. Raft consumes the answers, as futures, in the order of the requests.
//
// Raft counts each future that it consumes as a contact with the follower. So a request that
// has failed is not consumed, but ends the pipeline. It implements raftnode.Pipeline.
type pipeline struct {
	g     *Group
	c     *transport.Conn
	from  []byte        // node id of the follower
	slots chan struct{} // an element for each future in queue
	out   chan raft.AppendFuture
	ended <-chan struct{} // closed when err is set

	answered chan struct{} // wakes awaitWindow

	active context.Context // context whose Done channel is the field ended
	cancel context.CancelFunc

	mu      sync.Mutex
	queue   []*future // requests not yet in out
	behind  bool      // deliverSlowly runs
	err     error
	last    lastRequest
	sending bool    // Raft's last request is not in the outbox yet
	ahead   *future // request in queue that Raft has not asked for yet

	backlogAnswers int // consecutive answers to backlog requests; see congested

	delivered position // position of the last entry whose acknowledgement went to out
	rejected  bool     // a rejection went to out, so Raft consumes no more

	accepted followerState // according to the last answer; zero if unknown
	skipped  int           // requests that were skipped in a row
}

// openPipeline returns a pipeline whose Consumer is out.
func (g *Group) openPipeline(peer string, out chan raft.AppendFuture) (*pipeline, error) {
	c, err := g.t.links.Conn(peer)
	if err != nil {
		return nil, err
	}
	p := &pipeline{
		g: g, c: c, from: []byte(c.Peer().Node), slots: make(chan struct{}, maxInflight),
		out: out, answered: make(chan struct{}, 1),
	}
	p.active, p.cancel = context.WithCancel(context.Background())
	p.ended = p.active.Done()
	g.addPipeline(p)
	if err := g.quitting(); err != nil { // after addPipeline, so that Quit misses no pipeline
		p.end(err)
		return nil, err
	}
	return p, nil
}

// Reopen returns a new pipeline to the same follower, with the same Consumer. Its first future is
// the given request, which the follower has just answered.
func (p *pipeline) Reopen(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendPipeline, error) {
	next, err := p.g.openPipeline(string(p.from), p.out)
	if err != nil {
		return nil, err
	}
	next.slots <- struct{}{}
	next.mu.Lock()
	defer next.mu.Unlock()
	next.queue = append(next.queue, &future{p: next, start: time.Now(), args: args, resp: resp, ready: true})
	next.deliver()
	return next, nil
}

// AfterEnd calls f in a new goroutine once the pipeline has failed or is closed.
func (p *pipeline) AfterEnd(f func()) { context.AfterFunc(p.active, f) }

// Delivered returns the last entry whose acknowledgement went to the Consumer, or zeros, and
// whether a rejection went there.
func (p *pipeline) Delivered() (term, index uint64, rejected bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.delivered.term, p.delivered.index, p.rejected
}

// AppendEntries implements raft.AppendPipeline. It waits while too many requests have no
// answer. Like Group.AppendEntries it may shorten args.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.g.limit(args)
	if p.skip(args) {
		// This future is never consumed, because it is no contact with the follower.
		return &future{p: p, args: args, resp: resp}, nil
	}
	if f := p.adopt(args); f != nil {
		return f, nil
	}
	p.awaitWindow(isBacklog(args))
	select {
	case p.slots <- struct{}{}:
	case <-p.ended:
		return nil, p.err
	}
	release, err := p.g.reserve(p.active, p.c.Peer().Node, args)
	if err != nil {
		return nil, p.err
	}
	f := newFuture(p, args, resp)
	f.release = release
	if err := p.send(f); err != nil {
		release()
		p.end(err)
		return nil, p.err
	}
	return f, nil
}

func (p *pipeline) send(f *future) (err error) {
	if err := p.push(f); err != nil {
		return err
	}
	buggify.Delay("rafttransport: between queueing a request and sending it")
	err = p.g.sendEntries(p.c, f.header(), f.args, p.ended)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sending = false
	return err
}

func (p *pipeline) push(f *future) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return p.err
	}
	p.last, p.sending = requestLast(f.args), true
	return p.enqueue(f)
}

func (p *pipeline) enqueue(f *future) (err error) {
	f.id, err = p.c.Expect(f, p.g.t.entryTimeout())
	if err == nil {
		p.queue = append(p.queue, f)
		invariants.Check(len(p.queue) <= len(p.slots), "each queued request holds a slot")
	}
	return err
}

func (f *future) header() wire.Header {
	return wire.Header{Kind: message.KindAppendEntries, Channel: f.p.g.id, ID: f.id}
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

// Close implements raft.AppendPipeline. Answers that arrive later are dropped.
func (p *pipeline) Close() error {
	p.end(raft.ErrPipelineShutdown)
	return nil
}

func (p *pipeline) end(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endLocked(err)
}

func (p *pipeline) endLocked(err error) {
	if p.err != nil {
		return
	}
	p.err = err
	p.g.removePipeline(p)
	p.cancel()
	for _, f := range p.queue {
		if p.c.Forget(f.id) {
			f.finish(err)
		}
	}
}

// addPipeline registers a pipeline for SendAhead and Quit.
func (g *Group) addPipeline(p *pipeline) {
	g.pipelinesMu.Lock()
	defer g.pipelinesMu.Unlock()
	g.pipelines = append(without(g.pipelines, nil), p)
}

func (g *Group) removePipeline(p *pipeline) {
	g.pipelinesMu.Lock()
	defer g.pipelinesMu.Unlock()
	g.pipelines = without(g.pipelines, p)
}

// without is a copy of a list without p.
func without(list []*pipeline, p *pipeline) (kept []*pipeline) {
	for _, other := range list {
		if other != p {
			kept = append(kept, other)
		}
	}
	return kept
}

func (g *Group) openPipelines() []*pipeline {
	g.pipelinesMu.Lock()
	defer g.pipelinesMu.Unlock()
	return g.pipelines
}

// future is a raft.AppendFuture, and the transport.Waiter for its answer.
type future struct {
	p     *pipeline
	id    uint64
	start time.Time
	args  *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	ready bool // answered; guarded by the pipeline
	done  sync.WaitGroup
	err   error // set before done

	release func() // ends the reservation of a large request; may be nil
}

func newFuture(p *pipeline, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) *future {
	f := &future{p: p, start: time.Now(), args: args, resp: resp}
	f.done.Add(1)
	return f
}

func (f *future) finish(err error) {
	if f.release != nil {
		f.release()
	}
	f.err = err
	f.done.Done()
}

// Answered implements transport.Waiter.
func (f *future) Answered(m transport.Message) {
	err := decodeAnswer(m, f.p.from, f.resp)
	if err == nil {
		f.p.g.noteEntries(f.p.c, f.args, f.resp)
	}
	f.finish(err)
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	f.ready, f.p.accepted = true, followerState{}
	if err == nil && f.resp.Success {
		f.p.accepted = stateAfter(f.args)
	}
	f.p.noteAnswer(f)
	f.p.deliver()
}

// Lost implements transport.Waiter.
func (f *future) Lost(cause error) {
	f.finish(lost(cause))
	f.p.end(f.err)
}

// Error implements raft.Future. It waits for the answer.
func (f *future) Error() error {
	f.done.Wait()
	return f.err
}

// Start implements raft.AppendFuture.
func (f *future) Start() time.Time { return f.start }

// Request implements raft.AppendFuture.
func (f *future) Request() *raft.AppendEntriesRequest { return f.args }

// Response implements raft.AppendFuture. Call it after Error.
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }
