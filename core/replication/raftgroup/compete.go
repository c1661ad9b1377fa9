package raftgroup

import "github.com/hashicorp/raft"

// Compete makes this node a candidate as soon as another one asks for its vote and lacks
// entries that it has: that one cannot be elected without it. It lasts until end is called.
func (e *Engine) Compete() (end func()) {
	e.competing.Add(1)
	e.outbid(e.raft.CurrentTerm()) // the other one may have known of the failure earlier
	return func() { e.competing.Add(-1) }
}

// Campaign makes a follower a candidate at once.
func (e *Engine) Campaign() {
	if e.raft.State() == raft.Follower {
		e.forged.campaign(e.options.NodeID)
	}
}

// judge notes a candidate that needs this node's vote and lacks entries that this one has.
// It runs on Raft's main loop, which looks at the request afterwards.
func (e *Engine) judge(r *raft.RequestVoteRequest) {
	e.candidate = *r
	if r.Term <= e.raft.CurrentTerm() || !e.lacks(r) {
		return
	}
	e.lacking.Store(r.Term)
	if e.competing.Load() > 0 {
		e.outbid(r.Term)
	}
}

// outbid campaigns once against each candidate that lacks entries.
func (e *Engine) outbid(term uint64) {
	if term != 0 && e.lacking.CompareAndSwap(term, 0) {
		e.forged.campaign(e.options.NodeID)
	}
}

// lacks is Raft's own comparison of two logs.
func (e *Engine) lacks(r *raft.RequestVoteRequest) bool {
	var last raft.Log
	if err := e.options.Logs.GetLog(e.raft.LastIndex(), &last); err != nil {
		return false // it is in a snapshot only; the turns go on
	}
	return r.LastLogTerm < last.Term || r.LastLogTerm == last.Term && r.LastLogIndex < last.Index
}
