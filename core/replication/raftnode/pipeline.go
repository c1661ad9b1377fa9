package raftnode

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"ursula/core/base/iolock"
)

// Pipeline is what Transport.AppendEntriesPipeline must return, if the transport supports
// pipelines. It ends instead of passing a failed request to its Consumer, and also after passing on
// a rejection. Its AppendEntries blocks while too many requests are unanswered.
type Pipeline interface {
	raft.AppendPipeline
	// AfterEnd calls f in a new goroutine once the pipeline has failed or is closed.
	AfterEnd(f func())
	// Delivered returns the last entry whose acknowledgement went to the Consumer, or zeros, and
	// whether a rejection went there.
	Delivered() (term, index uint64, rejected bool)
	// Reopen returns another Pipeline to the same follower, with the same Consumer. That first gets
	// the given request, which the follower has just answered.
	Reopen(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendPipeline, error)
}

// The requests for a backlog have up to backlogEntries, and end once they have backlogBytes. Each
// may have backlogGrowth times the entries of the one before, so that little is wasted on a
// follower that fails again.
const (
	backlogEntries = 512
	backlogBytes   = 1 << 20
	backlogGrowth  = 8
)

var (
	errRejected     = errors.New("the follower has rejected a request")
	errEmptyReplica = errors.New("a pipeline does not fill an empty replica")
)

// drivenPipeline is the pipeline that Raft uses. Raft sends one request for each new entry or
// commit timeout, however far the follower lags, and notices a failure only at its next request.
// drivenPipeline sends the whole backlog, paced by the follower's acknowledgements, and resends
// what a failed Pipeline has lost. Raft consumes these acknowledgements like any others.
//
// It fails only if Raft has to act: the follower needs a snapshot, has another log or is removed,
// or the term is over.
type drivenPipeline struct {
	consumer <-chan raft.AppendFuture
	open     context.Context // ends with Close
	close    context.CancelFunc

	mu           iolock.Mutex // held by the one goroutine that sends
	follower     follower     // Raft's first request sets its header and term
	current      Pipeline
	sent         End // the end of the last request; Raft's next one follows it
	acknowledged End // the follower's acknowledged log end when current started
	lastEntries  int // number of entries in the last request
	err          error
}

func newDrivenPipeline(f follower, first Pipeline) *drivenPipeline {
	p := &drivenPipeline{consumer: first.Consumer(), follower: f}
	p.open, p.close = context.WithCancel(context.Background())
	p.use(first)
	return p
}

// use makes a Pipeline the current one. If that fails between two of Raft's requests, a goroutine
// resends the lost entries.
func (p *drivenPipeline) use(next Pipeline) {
	p.current = next
	stop := context.AfterFunc(p.open, func() { _ = next.Close() })
	next.AfterEnd(func() {
		stop()
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.current == next && p.err == nil && p.follower.term != 0 {
			p.err = p.sendUpTo(p.sent.Index, false)
		}
	})
}

// AppendEntries implements raft.AppendPipeline. Raft ignores the future, and continues after the
// last entry that it finds in the request afterwards.
func (p *drivenPipeline) AppendEntries(request *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = p.appendEntries(request)
	}
	return nil, p.err
}

func (p *drivenPipeline) appendEntries(request *raft.AppendEntriesRequest) error {
	if request.PrevLogEntry == 0 {
		return errEmptyReplica // see prepareFill
	}
	if p.follower.term == 0 {
		p.follower.header, p.follower.term, p.acknowledged = request.RPCHeader, request.Term, previous(request)
	}
	working := p.send(new(*request)) // a copy, because the Pipeline keeps it
	if working && p.sent == endOf(request) && len(request.Entries) < maxAppendEntries {
		return nil
	}
	if err := p.sendUpTo(endOf(request).Index, working); err != nil {
		return err
	}
	// The log may have grown and been compacted meanwhile. If that fails this call, Raft still has
	// the notification of the new entries, and sends a snapshot at once.
	err := p.sendUpTo(p.follower.transport.sender.Load().LastIndex(), true)
	request.Entries = []*raft.Log{{Term: p.sent.Term, Index: p.sent.Index}}
	return err
}

// send passes a request to the current Pipeline, which may shorten it, and reports whether that has
// worked.
func (p *drivenPipeline) send(request *raft.AppendEntriesRequest) bool {
	if p.follower.transport.check(request) != nil {
		return false
	}
	p.continueAfter(request.PrevLogEntry)
	_, err := p.current.AppendEntries(request, new(raft.AppendEntriesResponse))
	p.sent, p.lastEntries = endOf(request), len(request.Entries)
	return err == nil
}

func (p *drivenPipeline) continueAfter(index uint64) {
	p.follower.transport.node.followers.set(p.follower.id, p.follower.term, index)
}

// sendUpTo sends the log up to the index last. working is false if the current Pipeline has failed.
func (p *drivenPipeline) sendUpTo(last uint64, working bool) (err error) {
	for !working || p.sent.Index < last {
		var request *raft.AppendEntriesRequest
		if working {
			request, err = p.read(p.sent, last, min(max(p.lastEntries, 1)*backlogGrowth, backlogEntries))
		} else {
			request, err = p.reopen(last)
		}
		if err != nil {
			return err
		}
		working = request != nil && p.send(request)
	}
	return nil
}

// reopen replaces the current Pipeline once the follower works again. It returns the first request
// for the new one, or nil if the follower is already gone again.
func (p *drivenPipeline) reopen(last uint64) (*raft.AppendEntriesRequest, error) {
	_ = p.current.Close()
	term, index, rejected := p.current.Delivered()
	if rejected {
		return nil, errRejected
	}
	p.acknowledged = p.acknowledged.max(End{term, index})
	p.continueAfter(p.acknowledged.Index)
	request, err := p.read(p.acknowledged, last, 1)
	if err != nil {
		return nil, err
	}
	response := new(raft.AppendEntriesResponse)
	if err := p.follower.retry(p.open, request, response); err != nil {
		return nil, err
	}
	next, err := p.current.Reopen(request, response)
	if err != nil {
		return nil, nil
	}
	p.use(next.(Pipeline))
	return p.read(endOf(request), last, backlogGrowth)
}

// read builds a request with at most limit entries after a position, and none after the index last.
func (p *drivenPipeline) read(after End, last uint64, limit int) (*raft.AppendEntriesRequest, error) {
	if p.open.Err() != nil {
		return nil, raft.ErrPipelineShutdown
	}
	t, request := p.follower.transport, p.follower.requestAfter(after)
	request.LeaderCommitIndex = t.sender.Load().CommitIndex()
	for index, bytes := after.Index+1, 0; index <= last && len(request.Entries) < limit && bytes < backlogBytes; index++ {
		entry, err := t.entry(index)
		if err != nil {
			return nil, err
		}
		request.Entries, bytes = append(request.Entries, entry), bytes+t.node.log.size(entry)
	}
	// This check comes last, so that everything was read within the term.
	return request, t.mayReplicate(p.follower.id, p.follower.term)
}

// Consumer implements raft.AppendPipeline.
func (p *drivenPipeline) Consumer() <-chan raft.AppendFuture { return p.consumer }

// Close implements raft.AppendPipeline. It waits for a goroutine that resends.
func (p *drivenPipeline) Close() error {
	p.close()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current.Close()
}
