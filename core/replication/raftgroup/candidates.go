package raftgroup

import (
	"slices"

	"github.com/hashicorp/raft"
)

// reviser is a transport that lets its group replace incoming requests.
type reviser interface {
	// ReviseVoteRequests makes the transport pass each vote or pre-vote request through the given function before Raft
	// gets it. The function must not change its argument.
	ReviseVoteRequests(revise func(request any) any)
}

// admitCandidate returns the vote or pre-vote request that Raft handles in place of the given one.
//
// hashicorp/raft refuses a candidate that is not a voter in this replica's configuration. But this replica may have
// missed the candidate's promotion. If the leader then fails, the candidate can be the only survivor with all committed
// entries, and the group would never have a leader again. The Raft algorithm has no such check.
func (e *Engine) admitCandidate(request any) any {
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		revised := *r
		revised.ID = e.admittedID(r.ID, End{r.LastLogTerm, r.LastLogIndex})
		return &revised
	case *raft.RequestPreVoteRequest:
		revised := *r
		revised.ID = e.admittedID(r.ID, End{r.LastLogTerm, r.LastLogIndex})
		return &revised
	}
	return request
}

// admittedID returns the id of a known voter if the candidate is none, and its log is ahead of this replica's.
// Otherwise it returns the candidate's id. Raft uses this id only to look the candidate up in its configuration, and
// stores the vote under the candidate's address.
//
// A candidate whose log is not ahead has no newer configuration. It is a former voter, and Raft's check rightly keeps
// it from starting a new term.
func (e *Engine) admittedID(candidate []byte, log End) []byte {
	voters := e.Voters()
	if len(voters) == 0 || slices.Contains(voters, string(candidate)) {
		return candidate
	}
	if last, err := e.tail.end(); err != nil || !(End{last.Term, last.Index}).before(log) {
		return candidate
	}
	return []byte(voters[0])
}
