package raftnode

import (
	"sync"

	"github.com/hashicorp/raft"
)

// followerPositions records from where a leader continues each follower's log. Raft knows that, but
// does not tell. The positions only decide how long the log is kept, so a wrong one costs space or
// a snapshot, and never an entry.
type followerPositions struct {
	mu sync.Mutex
	// of holds the leader's term, and the index after which each follower needs the log.
	of map[raft.ServerID]End
}

func (p *followerPositions) set(id raft.ServerID, term, index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = make(map[raft.ServerID]End)
	}
	if term >= p.of[id].Term { // Raft's replication goroutines outlive the leadership
		p.of[id] = End{Term: term, Index: index}
	}
}

// get returns 0 if the position is not known.
func (p *followerPositions) get(id raft.ServerID, term uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at := p.of[id]; at.Term == term {
		return at.Index
	}
	return 0
}

// FollowerNeedsLog reports whether this node leads, and a compaction would take entries that a
// follower still needs: one that is away, slow, or receiving a snapshot. A follower that needs a
// snapshot anyway counts only once that is being sent.
func (n *Node) FollowerNeedsLog() bool {
	if n.raft.State() != raft.Leader {
		return false
	}
	term, last := n.raft.CurrentTerm(), n.raft.LastIndex()
	first, err := n.tail.FirstIndex()
	if err != nil {
		return false
	}
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if at := n.followers.get(s.ID, term); at > 0 && at+1 >= first && at < last && last-at > (Owner{n}).Trailing() {
			return true
		}
	}
	return false
}
