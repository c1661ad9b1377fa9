package rafttransport

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// SendAhead sends entries that a leader is about to store to the followers that have all
// entries before them. Raft stores entries first and gives them to its pipelines after that.
// By then the request is under way, and its answer is the answer to Raft's (Raft thesis,
// 10.2.1: the leader writes to its disk in parallel with its followers). Raft still counts
// itself only after it has stored them, and a follower only by an answer.
//
// The entries are consecutive and of one term, and commit is committed. It never waits. Where
// it cannot send, Raft will.
func (g *Group) SendAhead(entries []*raft.Log, commit uint64) {
	if inOneFrame(entries) {
		for _, p := range g.leadingPipelines() {
			p.sendAhead(entries, commit)
		}
	}
}

// inOneFrame reports whether a request with entries fits into a frame. Fragments of a larger
// one would have to wait for others.
func inOneFrame(entries []*raft.Log) bool {
	const perEntry = 64
	n := perEntry
	for _, e := range entries {
		n += len(e.Data) + len(e.Extensions) + perEntry
	}
	return n <= wire.MaxBody
}

func (p *pipeline) sendAhead(entries []*raft.Log, commit uint64) {
	select {
	case p.slots <- struct{}{}:
	default:
		return
	}
	f := p.pushAhead(entries, commit)
	if f == nil {
		<-p.slots
		return
	}
	buggify.Delay("rafttransport: between queueing a request ahead and sending it")
	if err := send(p.c, f.header(), transport.Ordered|p.g.compressed(entries), f.args, nil); err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.recall()
	}
}

// lastRequest is Raft's last request on a pipeline.
type lastRequest struct {
	header       raft.RPCHeader
	term, commit uint64
	end          position
}

func requestLast(r *raft.AppendEntriesRequest) lastRequest {
	return lastRequest{r.RPCHeader, r.Term, r.LeaderCommitIndex, last(r)}
}

// pushAhead queues a request that Raft has not made yet, if it continues the last one and no
// other is ahead.
func (p *pipeline) pushAhead(entries []*raft.Log, commit uint64) *future {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.last
	if p.err != nil || p.sending || p.ahead != nil || l.term != entries[0].Term || l.end.index+1 != entries[0].Index || p.congested(false) {
		return nil
	}
	f := newFuture(p, &raft.AppendEntriesRequest{
		RPCHeader: l.header, Term: l.term, PrevLogEntry: l.end.index, PrevLogTerm: l.end.term,
		Entries: entries, LeaderCommitIndex: max(commit, l.commit),
	}, new(raft.AppendEntriesResponse))
	if p.enqueue(f) != nil {
		return nil
	}
	p.ahead = f
	return f
}

// aheadFresh is the greatest age of a request ahead that Raft may take for its own. Raft counts
// the answer as a contact at the time of its own request.
const aheadFresh = 100 * time.Millisecond

// adopt returns the request ahead if Raft makes the same one now. If Raft makes another one, it
// knows better what the follower has, and the request ahead is recalled.
func (p *pipeline) adopt(args *raft.AppendEntriesRequest) *future {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.ahead
	if f == nil || p.err != nil {
		return nil
	}
	fresh, continues := time.Since(f.start) <= aheadFresh, args.Term == f.args.Term && before(args) == before(f.args)
	if fresh && continues && len(args.Entries) == 0 {
		return nil // only a commit index, while the entries are being stored
	}
	if !fresh || !continues || last(args) != last(f.args) {
		p.recall()
		return nil
	}
	p.ahead, p.last = nil, requestLast(f.args)
	p.deliver()
	return f
}

var errRecalled = errors.New("raft has made another request")

// recall forgets the request ahead. Its answer, if there is one, is dropped. mu is held.
func (p *pipeline) recall() {
	f := p.ahead
	if f == nil {
		return
	}
	p.ahead = nil
	if i := slices.Index(p.queue, f); i >= 0 {
		p.queue = slices.Delete(slices.Clone(p.queue), i, i+1)
		<-p.slots
	}
	if p.c.Forget(f.id) {
		f.finish(errRecalled)
	}
	p.deliver()
}
