package raftnode

import (
	"slices"

	"github.com/hashicorp/raft"
)

// admitCandidate rewrites an incoming vote or pre-vote request, so that Raft considers a candidate
// that it would wrongly refuse (see admittedID).
//
// hashicorp/raft refuses a candidate that is not a voter in this replica's configuration. But this
// replica may have missed the candidate's promotion. If the leader then fails, the candidate can be
// the only survivor with all committed entries, and the group would never have a leader again.
// Bypassing the library's check is safe, because the Raft algorithm has no such check.
func (e *elector) admitCandidate(request any) any {
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		revised := *r
		revised.ID = e.admittedID(r.ID, End{r.LastLogTerm, r.LastLogIndex})
		return &revised
	case *raft.RequestPreVoteRequest:
		e.forgetSilentLeader()
		e.campaignWithoutVote(End{r.LastLogTerm, r.LastLogIndex})
		revised := *r
		revised.ID = e.admittedID(r.ID, End{r.LastLogTerm, r.LastLogIndex})
		return &revised
	}
	return request
}

// forgetSilentLeader keeps a candidate from refusing pre-votes for the sake of a leader that has
// failed.
//
// A candidate from a leadership transfer remains one when a leader of its term contacts it, but
// records that leader. Only a change of state makes Raft forget it. If such a candidate cannot win,
// no other voter could either. TimeoutNow clears the leader, and starts no further campaign on a
// candidate.
func (e *elector) forgetSilentLeader() {
	if _, leader := e.node.raft.LeaderWithID(); leader != "" && e.node.raft.State() == raft.Candidate && e.node.Silence() >= e.node.options.Timers.Heartbeat {
		e.node.injector.campaign()
	}
}

// campaignWithoutVote makes a replica that is not a voter campaign, if a candidate with a shorter
// log asks for its vote while there is no leader (Raft thesis 4.2.2). hashicorp/raft lets only
// voters campaign.
//
// The candidate still counts this replica as a voter, for example because only this replica has the
// entry that removes it. The candidate may need its vote and cannot get it, so only this replica
// can win. Raft does not count its own vote, and it leads only until its log is committed (see
// Node.servingTerm).
func (e *elector) campaignWithoutVote(candidate End) {
	if e.node.configuration.newestVoters().self || e.node.Silence() < e.node.options.Timers.Heartbeat || e.node.caughtUp() != nil {
		return
	}
	if last, err := e.node.tail.end(); err == nil && candidate.Before(End{last.Term, last.Index}) {
		e.node.Campaign()
	}
}

// admittedID returns the id under which Raft should see a candidate. Normally that is the
// candidate's real id. But if this replica does not know the candidate as a voter, and the
// candidate's log is ahead of this replica's, admittedID substitutes the id of a known voter. That
// is safe, because Raft uses this id only to look the candidate up in its configuration, and stores
// the vote under the candidate's address.
//
// If an unknown candidate's log is not ahead, the log cannot contain a promotion that this replica
// has missed. Such a candidate is a former voter, and Raft's check rightly keeps it from starting a
// new term.
func (e *elector) admittedID(candidate []byte, log End) []byte {
	voters := e.node.Voters()
	if len(voters) == 0 || slices.Contains(voters, string(candidate)) {
		return candidate
	}
	if last, err := e.node.tail.end(); err != nil || !(End{last.Term, last.Index}).Before(log) {
		return candidate
	}
	return []byte(voters[0])
}
