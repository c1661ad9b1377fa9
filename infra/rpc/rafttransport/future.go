package rafttransport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/transport"
)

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
}

func newFuture(p *pipeline, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) *future {
	f := &future{p: p, start: time.Now(), args: args, resp: resp}
	f.done.Add(1)
	return f
}

func (f *future) finish(err error) {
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
	f.ready = true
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
