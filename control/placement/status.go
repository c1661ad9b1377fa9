package placement

import (
	"slices"
	"time"

	"ursula/control/membership"
)

// Status is a view of the whole cluster, for people and for programs that wait.
type Status struct {
	Cluster    string         `json:"cluster"`
	Standalone bool           `json:"standalone,omitempty"` // there is no cluster, only the node that tells
	MemberList uint64         `json:"member_list"`          // version
	Roster     uint64         `json:"roster"`               // the deprecated name of MemberList
	Members    []MemberStatus `json:"members"`
	Groups     []GroupStatus  `json:"groups"`
	Moves      []string       `json:"moves"`               // under way on the node that tells
	Placement  uint64         `json:"placement,omitempty"` // version, 0 for none
	PerGroup   int            `json:"replicas,omitempty"`  // how many replicas a group is to have; 0: one on every member, as they share no store

	FeatureVersion uint64 `json:"feature_version,omitempty"` // that the cluster has reached
}

// MemberStatus sums up a member over all groups.
type MemberStatus struct {
	ID        string           `json:"id"`
	Address   string           `json:"address"`
	Disk      string           `json:"disk"`
	State     membership.State `json:"state"`
	Since     time.Time        `json:"since"`
	Replaced  bool             `json:"replaced,omitempty"` // it leaves for another disk under its id
	Zone      string           `json:"zone,omitempty"`
	Reachable bool             `json:"reachable"`
	Gone      bool             `json:"gone,omitempty"` // it has not answered for so long that others get its groups
	Unfit     string           `json:"unfit,omitempty"`
	Cold      Cold             `json:"cold,omitzero"`
	Health    Health           `json:"health,omitzero"`
	Bill      Bill             `json:"bill,omitzero"`
	Volume    Volume           `json:"volume,omitzero"`
	Features  Features         `json:"features,omitzero"`
	Leads     int              `json:"leads"`    // groups
	Votes     int              `json:"votes"`    // groups
	Learns    int              `json:"learns"`   // groups
	CaughtUp  int              `json:"caughtUp"` // groups in which it is not behind
	Lag       uint64           `json:"lag"`      // entries, the most in any group
}

// GroupStatus is a group as its leader describes it.
type GroupStatus struct {
	ID       uint32   `json:"id"`
	Leader   string   `json:"leader"` // "" if it is not known
	Voters   []string `json:"voters"`
	Learners []string `json:"learners,omitempty"`
	Nodes    []string `json:"nodes,omitempty"` // that are to have it, by the placement; absent: every member
	Settled  bool     `json:"settled"`         // the leader tells so, and nothing is being changed
	Lag      uint64   `json:"lag"`             // entries, the most of any voter that answers
	Bytes    int64    `json:"bytes"`           // of its streams
	Streams  int64    `json:"streams"`
	Appends  float64  `json:"appends"`        // a second, averaged over about an hour
	Slots    int      `json:"slots"`          // of streams' names; 0: it has no streams
	Into     uint32   `json:"into,omitempty"` // the new group that is about to get slots of this one
	Stored   Stored   `json:"stored,omitzero"`
}

// Summarize turns a view into a status. The caller adds the moves.
func Summarize(r membership.List, v View, l Limits) Status {
	s := Status{Cluster: r.Cluster, MemberList: r.Version, Roster: r.Version, Groups: make([]GroupStatus, 0, len(v.Groups)), Moves: []string{}, Placement: v.Placement.Version}
	s.FeatureVersion = r.FeatureVersion()
	if r.Shared() {
		s.PerGroup = r.Replicas()
	}
	for _, g := range v.Groups {
		status := g.status()
		status.Nodes = v.Placement.Of(g.ID, nil)
		s.Groups = append(s.Groups, status)
	}
	for _, m := range r.Members {
		seen := v.member(m.ID)
		status := MemberStatus{
			ID: m.ID, Address: m.Address, Disk: m.Disk, State: m.State, Since: m.Since,
			Replaced: m.Successor != nil, Zone: m.Zone, Reachable: seen.Reachable, Gone: seen.Gone, Unfit: seen.Unfit,
			Cold: seen.Cold, Health: seen.Health, Bill: seen.Bill, Volume: seen.Volume,
		}
		for i := range v.Groups {
			status.count(&v.Groups[i], l.Lag)
		}
		s.Members = append(s.Members, status)
	}
	return s
}

func (g Group) status() GroupStatus {
	s := GroupStatus{
		ID: g.ID, Leader: g.Leader, Voters: g.Voters, Learners: g.Learners, Settled: g.Settled,
		Bytes: g.Load.Bytes, Streams: g.Load.Streams, Appends: g.Load.Appends, Slots: g.Slots, Into: g.Into, Stored: g.Stored,
	}
	for _, id := range g.Voters {
		s.Lag = max(s.Lag, g.Lag[id])
	}
	return s
}

func (s *MemberStatus) count(g *Group, maxLag uint64) {
	if g.Leader == s.ID {
		s.Leads++
	}
	switch {
	case g.votes(s.ID):
		s.Votes++
	case g.learns(s.ID):
		s.Learns++
	default:
		return
	}
	if g.caughtUp(s.ID, maxLag) {
		s.CaughtUp++
	}
	s.Lag = max(s.Lag, g.Lag[s.ID])
}

// Replicas returns the members that are to have a group.
func (s Status) Replicas(g GroupStatus) []string {
	if g.Nodes != nil {
		return g.Nodes
	}
	members := make([]string, len(s.Members))
	for i, m := range s.Members {
		members[i] = m.ID
	}
	return members
}

// Member returns the member with this id.
func (s Status) Member(id string) (MemberStatus, bool) {
	for _, m := range s.Members {
		if m.ID == id {
			return m, true
		}
	}
	return MemberStatus{}, false
}

// wanted returns the members that are to have a group in the end.
func (s Status) wanted(g GroupStatus) (ids []string) {
	if g.Nodes != nil {
		return g.Nodes
	}
	for _, m := range s.Members {
		if m.State != membership.Leaving {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Moving reports that the replicas of a group are changed, or are about to be.
func (s Status) Moving(g GroupStatus) bool {
	voters := slices.SortedFunc(slices.Values(g.Voters), membership.CompareIDs)
	return !g.Settled || len(g.Learners) > 0 || !slices.Equal(voters, s.wanted(g))
}

// Splitting counts the groups that are about to give slots to a new one.
func (s Status) Splitting() (n int) {
	for _, g := range s.Groups {
		if g.Into != 0 {
			n++
		}
	}
	return n
}

// UnderReplicated counts the under-replicated groups.
func (s Status) UnderReplicated() (n int) {
	up := make(map[string]bool, len(s.Members))
	for _, m := range s.Members {
		up[m.ID] = m.Reachable
	}
	for _, g := range s.Groups {
		reachable := 0
		for _, id := range g.Voters {
			if up[id] {
				reachable++
			}
		}
		if reachable < len(s.wanted(g)) {
			n++
		}
	}
	return n
}
