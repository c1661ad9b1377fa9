package raftnode

import (
	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
)

// reviser is a transport that lets the node rewrite incoming requests (see Node.revise).
type reviser interface {
	// ReviseRequests makes the transport pass each AppendEntries, vote or pre-vote request through
	// the given function before Raft gets it. Raft gets the function's result in place of the
	// request. The function must neither block nor modify the original request.
	ReviseRequests(revise func(request any) any)
}

// revise rewrites the requests that hashicorp/raft would wrongly refuse.
func (n *Node) revise(request any) any {
	if r, ok := request.(*raft.AppendEntriesRequest); ok {
		n.check.leads(r.Term, r.ID)
		return n.skipCompacted(r)
	}
	return n.elector.admitCandidate(request)
}

// skipCompacted removes the part of a request that precedes this replica's log.
//
// A leader goes back by an entry after each rejection, even if the cause was a failed write. Once
// it is before the follower's log, hashicorp/raft finds no previous entry to compare and rejects
// every request, so the leader never moves forward again. No comparison is needed: applied entries
// are committed, so every leader whose term Raft accepts has them.
func (n *Node) skipCompacted(r *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	compacted := n.raft.AppliedIndex()
	if r.PrevLogEntry > compacted || r.PrevLogEntry == 0 && len(r.Entries) == 0 {
		return r
	}
	first, err := n.tail.FirstIndex()
	if first > 0 {
		compacted = min(compacted, first-1)
	}
	if err != nil || r.PrevLogEntry > compacted {
		return r
	}
	invariants.Mark("raftgroup: a request begins before a follower's log")
	revised := *r
	revised.PrevLogEntry, revised.PrevLogTerm = 0, 0
	revised.Entries = r.Entries[min(compacted-r.PrevLogEntry, uint64(len(r.Entries))):]
	return &revised
}
