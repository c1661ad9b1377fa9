package place

import (
	"slices"

	"ursula/control/membership"
	"ursula/control/placement"
)

// Member is a node of the member list as it is seen at the moment.
type Member struct {
	ID        string
	State     membership.State
	Zone      string // its failure domain, "" if that is not known
	Reachable bool   // it answered
	Gone      bool   // it has not answered for so long that others get its groups
	Unfit     string // why it must not lead although it answers; "" if it may
	Cold      Cold   // its copies of cold objects
	Health    Health // of its object store
	Bill      Bill   // for people: no plan depends on it
	Volume    Volume // the same
}

// mayLead says that a group can be given to the member.
func (m Member) mayLead() bool {
	return m.State == membership.Active && m.Reachable && m.Unfit == ""
}

// mustNotLead says that a group is to be taken from it. A node that joins may have
// been elected, and there is nothing wrong with that.
func (m Member) mustNotLead() bool {
	return m.State == membership.Draining || m.State == membership.Leaving || m.Unfit != ""
}

// stays says that the member is to have groups.
func (m Member) stays() bool { return m.State != membership.Leaving }

// Group is a group as its leader sees it, or else as a follower does.
type Group struct {
	ID       uint32
	Leader   string // "" if none is known
	Voters   []string
	Learners []string // get the log and do not vote
	Open     []string // members that have a replica, which may be empty; those that did not answer are missing
	Load     Load     // as its leader told
	Stored   Stored   // the same
	Slots    int      // of streams; 0: it has none
	Into     uint32   // the new group that is about to get slots of this one, 0 for none
	// Answers says that the leader answered, and itself says that it leads.
	Answers bool
	// Settled says that the leader itself told, and that the voters and learners
	// are committed: no later leader can have others without changing them anew.
	Settled bool
	// Lag is by how many log entries each member is behind the leader. Who is not
	// in it may be any number behind.
	Lag map[string]uint64
}

func (g Group) votes(id string) bool  { return slices.Contains(g.Voters, id) }
func (g Group) learns(id string) bool { return slices.Contains(g.Learners, id) }

// caughtUp says that a member is at most so many entries behind the leader.
func (g Group) caughtUp(id string, most uint64) bool {
	lag, known := g.Lag[id]
	return known && lag <= most
}

// View is what a plan is made from. Members and groups are in the order of their
// ids.
type View struct {
	Members   []Member
	Groups    []Group
	Placement placement.Placement // that the moves are to reach
	Splitting bool                // a group is about to give slots to a new one
}

// wants says that a member is to be a voter of a group. A member that leaves is wanted as long as
// the placement names it: there may be no other node yet.
func (v View) wants(g Group, m Member) bool {
	if v.Placement.Groups == nil {
		return m.stays()
	}
	return slices.Contains(v.Placement.Of(g.ID, nil), m.ID)
}

// Limits keep a plan from overloading the nodes. Each is per leader, so that
// nobody waits for what a node that is stuck does not do.
type Limits struct {
	Lag       uint64 // entries that a member may be behind and still counts as caught up
	Changes   int    // changes of voters and learners at a time
	Learners  int    // learners that a leader feeds at a time
	Transfers int    // leaderships given away at a time
}

// DefaultLimits are made for up to 1024 groups.
func DefaultLimits() Limits { return Limits{Lag: 64, Changes: 16, Learners: 16, Transfers: 8} }

func (v View) member(id string) Member {
	for _, m := range v.Members {
		if m.ID == id {
			return m
		}
	}
	// Nobody of the member list: to be taken out wherever it is found.
	return Member{ID: id, State: membership.Leaving}
}

// Unserved returns the groups that a node cannot serve: nobody answers it as their leader, or its
// own replica follows another one, or none.
func (v View) Unserved(own []Replica) (groups []uint32) {
	follows := make(map[uint32]string, len(own))
	for _, o := range own {
		follows[o.Group] = o.Leader
	}
	for _, g := range v.Groups {
		if leader, here := follows[g.ID]; !g.Answers || here && leader != g.Leader {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

// Everywhere says that the member is a voter of every group that it is to have, for certain. A new
// member that the placement does not name yet is to have none.
func (v View) Everywhere(id string) bool {
	m := v.member(id)
	return v.all(func(g Group) bool { return g.votes(id) || m.stays() && !v.wants(g, m) })
}

// Nowhere says that no group has the member, for certain, and that none is to have it.
func (v View) Nowhere(id string) bool {
	named := func(g Group) bool { return v.Placement.Groups != nil && v.wants(g, Member{ID: id}) }
	return v.all(func(g Group) bool { return !g.votes(id) && !g.learns(id) && !named(g) })
}

// all says that something is known of every group. Of no groups nothing is known.
func (v View) all(holds func(Group) bool) bool {
	fails := func(g Group) bool { return !g.Settled || !holds(g) }
	return len(v.Groups) > 0 && !slices.ContainsFunc(v.Groups, fails)
}
