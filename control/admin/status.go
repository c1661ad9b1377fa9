package admin

import "ursula/control/placement"

// Status is the cluster as one node sees it, and which node that is.
type Status struct {
	Node    string `json:"node"`
	Version string `json:"version"` // of the program
	Boot    string `json:"boot"`    // names the process: another one after each start
	placement.Status
}

// accepted answers a change of the member list.
type accepted struct {
	MemberList uint64 `json:"member_list"` // version that asks for it
	Roster     uint64 `json:"roster"`      // the deprecated name of MemberList
}

// memberRequest names a node to be added.
type memberRequest struct {
	ID      string `json:"id"`
	Address string `json:"address"`
}

type transferRequest struct {
	To string `json:"to"`
}
