package rafttransport

import "github.com/hashicorp/raft"

// maxSkipped is how many requests in a row a pipeline may skip. It bounds the delay if a follower
// forgets its commit index in a way that the leader does not notice.
const maxSkipped = 15

// followerState is what a follower knows after it has accepted a request.
type followerState struct {
	term, commit uint64
	end          position
}

func stateAfter(r *raft.AppendEntriesRequest) followerState {
	return followerState{r.Term, r.LeaderCommitIndex, last(r)}
}

// skip reports whether a request need not be sent, because the follower has accepted the same log
// end and commit index. An idle leader repeats them after each commit timeout.
func (p *pipeline) skip(args *raft.AppendEntriesRequest) bool {
	if len(args.Entries) > 0 || !p.connected() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || p.accepted != stateAfter(args) || p.skipped == maxSkipped {
		p.skipped = 0
		return false
	}
	p.skipped++
	return true
}

// connected reports whether the pipeline's connection is still open. If it is not, the follower may
// have restarted, and only a failed request makes Raft use the next connection.
func (p *pipeline) connected() bool {
	peer := p.c.Peer().Node
	if !p.g.Reaches(peer) { // Conn would wait for a dial
		return false
	}
	c, _ := p.g.t.links.Conn(peer)
	return c == p.c
}

// forgetAccepted makes sure that the next request to a follower is sent. Call it when the follower
// has not confirmed a heartbeat: it may have reopened its replica.
func (g *Group) forgetAccepted(peer string) {
	for _, p := range g.openPipelines() {
		if string(p.from) == peer {
			p.mu.Lock()
			p.accepted = followerState{}
			p.mu.Unlock()
		}
	}
}
