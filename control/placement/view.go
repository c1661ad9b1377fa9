package placement

import (
	"fmt"

	"ursula/control/membership"
)

// View is what a plan is made from. Nodes are in the order of the member list, groups in that
// of their ids.
type View struct {
	Replicas int  // of a group
	Shared   bool // every member keeps its cold objects in the same store, so that a node can do without a group
	Nodes    []Node
	Groups   []Group

	Splitting bool // a group is about to give slots to a new one
}

// Node is a member.
type Node struct {
	ID    string
	Zone  string // failure domain, "" if it is not known
	State membership.State
	Ready bool // it answers
	Full  bool // it has no room for more groups
	Gone  bool // it has not answered for so long that its groups are to be elsewhere
}

// Group is a group as its leader reports it. The load is that of one replica.
type Group struct {
	ID      uint32
	Settled bool     // the voters are committed
	Voters  []string // nil if the leader does not answer
	Slots   int      // of streams; 0: it has none
	Bytes   int64    // of its streams
	Streams int64
	Appends float64 // a second, averaged over about an hour
}

// Change adds a node to a group, removes one, or replaces one by another.
type Change struct {
	Group       uint32
	Add, Remove string // ids of nodes, "" for none
	Why         string
}

func (c Change) String() string {
	switch {
	case c.Remove == "":
		return fmt.Sprintf("group %d: add node %s (%s)", c.Group, c.Add, c.Why)
	case c.Add == "":
		return fmt.Sprintf("group %d: remove node %s (%s)", c.Group, c.Remove, c.Why)
	}
	return fmt.Sprintf("group %d: node %s instead of node %s (%s)", c.Group, c.Add, c.Remove, c.Why)
}
