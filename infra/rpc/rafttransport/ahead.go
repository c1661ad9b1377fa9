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

// SendAhead sends entries that the leader is about to store to the followers that have all earlier
// entries, so that the leader writes to its disk in parallel with them (Raft thesis, 10.2.1). Raft
// passes entries to its pipelines only after storing them; the pipeline then adopts the request
// that is already in flight. The leader still counts toward the quorum only after it has stored the
// entries, and a follower only after it has responded.
//
// The entries must be consecutive and of one term, and commit must be a committed index. SendAhead
// never blocks; what it cannot send, Raft sends later.
func (g *Group) SendAhead(entries []*raft.Log, commit uint64) {
	if inOneFrame(entries) {
		for _, p := range g.openPipelines() {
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
		p.discardAhead()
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

// pushAhead queues a request before Raft makes it, if it continues the last one and no other
// request has been sent ahead.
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

// maxAheadAge is the maximum age at which a request that was sent ahead may be adopted. Raft counts
// the response as a contact at the time of its own request.
const maxAheadAge = 100 * time.Millisecond

// adopt returns the request that was sent ahead if it matches args. Otherwise it discards that
// request, because Raft's view of the follower is authoritative.
func (p *pipeline) adopt(args *raft.AppendEntriesRequest) *future {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.ahead
	if f == nil || p.err != nil {
		return nil
	}
	fresh, continues := time.Since(f.start) <= maxAheadAge, args.Term == f.args.Term && before(args) == before(f.args)
	if fresh && continues && len(args.Entries) == 0 {
		return nil // only a commit index, while the entries are being stored
	}
	if !fresh || !continues || last(args) != last(f.args) {
		p.discardAhead()
		return nil
	}
	p.ahead, p.last = nil, requestLast(f.args)
	p.deliver()
	return f
}

var errDiscarded = errors.New("raft has made another request")

// discardAhead drops the request that was sent ahead, and its response. mu is held.
func (p *pipeline) discardAhead() {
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
		f.finish(errDiscarded)
	}
	p.deliver()
}
