package raftnode

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/stats"
	"ursula/core/replication/group"
)

// elector starts the campaigns that Raft would start late or never, and admits the candidates that
// it would wrongly refuse.
type elector struct {
	node *Node
	// askedAt is when a candidate that may win last asked for a vote. See Campaign.
	askedAt   atomic.Pointer[time.Time]
	competing atomic.Int32 // number of active Compete calls
	// outrankedTerm is the latest term with a candidate that this node outranks. See
	// counterCampaign.
	outrankedTerm atomic.Uint64
	// lateVoteTerm is the latest term with a late vote since there was a leader. See voteAnswered.
	lateVoteTerm atomic.Uint64
}

// Elections counts the elections and leader changes of a group that this node has seen since it
// started.
type Elections struct {
	Begun   stats.Counter // times that this node campaigned
	Won     stats.Counter // times that it was elected
	Changes stats.Counter // times that the known leader changed to another node
}

// record counts a change of Raft's state on this node.
func (c *Elections) record(state raft.RaftState) {
	switch state {
	case raft.Candidate:
		c.Begun.Add(1)
	case raft.Leader:
		c.Won.Add(1)
	}
}

// Compete speeds up an election in which only two voters survive, so that each needs the other's
// vote. There is no point in waiting for the timeout of a campaign that this node refuses. After a
// call of Compete, this node therefore campaigns as soon as it gets a vote request that it outranks
// (see elector.outranks). The returned function ends this behaviour.
func (n *Node) Compete() (end func()) {
	n.elector.competing.Add(1)
	// The vote request may have arrived before this call.
	n.elector.counterCampaign(n.raft.CurrentTerm())
	return func() { n.elector.competing.Add(-1) }
}

// voteGrace is how long after a vote request a follower waits for the winner's first message before
// it campaigns itself.
const voteGrace = 100 * time.Millisecond

// Campaign makes a follower a candidate. If the follower has just been asked for its vote, it first
// waits for the result of that election, whose winner it would otherwise depose. Campaign does not
// block.
func (n *Node) Campaign() {
	if asked := n.elector.askedAt.Load(); asked != nil && !n.elector.knowsLeader() {
		if wait := voteGrace - time.Since(*asked); wait > 0 {
			time.AfterFunc(wait, func() {
				if !n.elector.knowsLeader() {
					n.Campaign()
				}
			})
			return
		}
	}
	if n.raft.State() == raft.Follower {
		n.injector.campaign()
	}
}

func (e *elector) knowsLeader() bool {
	_, id := e.node.raft.LeaderWithID()
	return id != ""
}

// observeCandidate saves a vote request in voteStore.candidate, for the checks that voteStore makes
// later. If Compete is in effect and this node outranks the candidate, it makes this node campaign
// too. It runs on Raft's main loop, before Raft handles the request.
func (e *elector) observeCandidate(r *raft.RequestVoteRequest) {
	e.node.votes.candidate = *r
	switch term := e.node.raft.CurrentTerm(); {
	case r.Term < term || r.Term == term && e.knowsLeader():
	case !e.outranks(r):
		e.askedAt.Store(new(time.Now()))
	default:
		e.outrankedTerm.Store(r.Term)
		if e.competing.Load() > 0 {
			e.counterCampaign(r.Term)
		}
	}
}

// counterCampaign makes this node campaign in a later term than a candidate that it outranks
// (Compete explains why). It does nothing unless observeCandidate has recorded a vote request from
// such a candidate in the given term. Each recorded request causes at most one campaign.
func (e *elector) counterCampaign(term uint64) {
	if term == 0 || !e.outrankedTerm.CompareAndSwap(term, 0) {
		return
	}
	if e.campaignsIn(term) { // only a later term ends a campaign before its timeout
		e.node.injector.heartbeat("", group.Position{Term: term + 1})
	}
	e.node.injector.campaign()
}

func (e *elector) campaignsIn(term uint64) bool {
	return e.node.raft.State() == raft.Candidate && e.node.raft.CurrentTerm() == term
}

// outranks reports whether this node should lead rather than a candidate. That is so if the
// candidate's log is less up to date: like Raft, it compares the terms of the last entries, and
// then their indexes. If both campaign in one term with equal logs, the lower id outranks the
// other.
func (e *elector) outranks(r *raft.RequestVoteRequest) bool {
	last, err := e.node.tail.end()
	if err != nil {
		return false
	}
	own, other := End{last.Term, last.Index}, End{r.LastLogTerm, r.LastLogIndex}
	return other.Before(own) || other == own && e.campaignsIn(r.Term) && e.node.options.NodeID < string(r.Addr)
}

// maxTimeoutFactor bounds the election timeout, as a multiple of Timers.Election.
const maxTimeoutFactor = 8

// voteAnswered makes later campaigns wait twice as long as a vote has taken, until the group has a
// leader. A voter syncs twice before it answers. If that takes longer than the election timeout,
// every vote would otherwise arrive after the next campaign has begun. The votes of two terms in a
// row must be late, because one may have waited for a stall.
func (e *elector) voteAnswered(term uint64, took time.Duration) {
	usual := e.node.options.Timers.Election
	if 2*took <= usual {
		return
	}
	if before := e.lateVoteTerm.Swap(term); before != 0 && before < term {
		e.adjustElectionTimeout(min(2*took, maxTimeoutFactor*usual))
	}
}

// adjustElectionTimeout raises the election timeout to at least the given one, or resets it if a
// leader is known.
func (e *elector) adjustElectionTimeout(least time.Duration) {
	<-e.node.started
	// Every timeout from Timers.Election up is valid.
	_ = e.node.reconfigure(func(c *raft.ReloadableConfig) {
		c.ElectionTimeout = max(c.ElectionTimeout, least)
		if _, leader := e.node.raft.LeaderWithID(); leader != "" {
			c.ElectionTimeout = e.node.options.Timers.Election
			e.lateVoteTerm.Store(0)
		}
	})
}

// campaignAlone starts an election without waiting for the heartbeat timer. It shortens the
// heartbeat timeout slightly, because a Raft follower reacts to a shorter timeout by checking at
// once whether it has a leader. Call it only if this node is the only voter, so that no other
// leader can exist.
func (e *elector) campaignAlone() error {
	return e.node.reconfigure(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout -= time.Millisecond })
}

// beginTerm forces a new term by making this node, the leader, campaign again. It waits until the
// node has become a candidate, but no longer than Timers.Election.
//
// Without the wait, the node could accept another proposal in the old term, and the end of that
// term would leave the proposal's outcome unknown.
func (e *elector) beginTerm() {
	if candidate := e.node.injector.campaign(); candidate != nil {
		select {
		case <-candidate:
		case <-time.After(e.node.options.Timers.Election):
			// A Raft that has shut down does not answer.
		}
	}
}

// reportSilentLeader calls Options.Silent if this node has become a candidate because its leader
// stopped sending heartbeats.
func (e *elector) reportSilentLeader(state raft.RaftState) {
	last := e.node.leader.current.Load().last
	if state != raft.Candidate || e.node.options.Silent == nil || last == "" || last == e.node.options.NodeID {
		return
	}
	if e.node.Silence() >= e.node.options.Timers.Heartbeat {
		e.node.options.Silent(last)
	}
}
