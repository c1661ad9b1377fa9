package placement

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"ursula/control/membership"
)

// Status describes the whole cluster, for operators and for programs that wait for a condition.
type Status struct {
	Cluster string `json:"cluster"`
	// Standalone means that the reporting node is not part of a cluster.
	Standalone bool `json:"standalone,omitempty"`
	// Drill means that the standalone node runs as a drill.
	Drill      bool           `json:"drill,omitempty"`
	MemberList uint64         `json:"member_list"` // version of the member list
	Members    []MemberStatus `json:"members"`
	Groups     []GroupStatus  `json:"groups"`
	// Moves lists the Raft changes that the reporting node is making; see Move.
	Moves     []string `json:"moves"`
	Placement uint64   `json:"placement,omitempty"` // version of the placement, 0 for none
	// PerGroup is the target number of replicas per group; 0 without a shared store, when every
	// member has every group.
	PerGroup int `json:"replicas,omitempty"`

	// FeatureVersion is the cluster's current feature version.
	FeatureVersion uint64 `json:"feature_version,omitempty"`

	// Absent has the nodes that the reporting node's agent wants, and that are not members.
	Absent []string `json:"absent,omitempty"`
	// ClusterPort describes the reporting node's cluster port. Release 0.10 does not report it.
	ClusterPort PortAccess `json:"cluster_port,omitempty"`
}

// PortAccess says who can use a cluster port.
type PortAccess string

// The values of PortAccess.
const (
	PortTLS      PortAccess = "tls"      // servers with a certificate
	PortLoopback PortAccess = "loopback" // the processes of one host
	PortOpen     PortAccess = "open"     // everybody who reaches it
)

// MemberStatus summarizes a member's state across all groups.
type MemberStatus struct {
	ID      string           `json:"id"`
	Address string           `json:"address"`
	Disk    string           `json:"disk"`
	State   membership.State `json:"state"`
	Since   time.Time        `json:"since"`
	// Replaced means that the member is leaving so that a new data directory can take over its node
	// id.
	Replaced  bool   `json:"replaced,omitempty"`
	Zone      string `json:"zone,omitempty"`
	Reachable bool   `json:"reachable"`
	// Gone means that the member has been unreachable for so long that other members get its
	// replicas.
	Gone     bool     `json:"gone,omitempty"`
	Cold     Cold     `json:"cold,omitzero"`
	Health   Health   `json:"health,omitzero"`
	Bill     Bill     `json:"bill,omitzero"`
	Volume   Volume   `json:"volume,omitzero"`
	Features Features `json:"features,omitzero"`
	Leads    int      `json:"leads"`    // number of groups that it leads
	Votes    int      `json:"votes"`    // number of groups in which it is a voter
	Learns   int      `json:"learns"`   // number of groups in which it is a learner
	CaughtUp int      `json:"caughtUp"` // number of groups in which it has caught up
	// Lag is the most log entries by which the member trails the leader in any group.
	Lag uint64 `json:"lag"`
}

// encodedMember is a MemberStatus in JSON.
type encodedMember struct {
	memberFields
	Unfit string `json:"unfit,omitempty"`
}

// memberFields is MemberStatus without its methods.
type memberFields MemberStatus

// MarshalJSON implements json.Marshaler.
func (m MemberStatus) MarshalJSON() ([]byte, error) {
	return json.Marshal(encodedMember{memberFields(m), m.Health.Unfit})
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *MemberStatus) UnmarshalJSON(data []byte) error {
	var e encodedMember
	err := json.Unmarshal(data, &e)
	*m = MemberStatus(e.memberFields)
	m.Health.Unfit = e.Unfit
	return err
}

// works reports whether the member counts towards quorums.
func (m MemberStatus) works() bool { return m.Reachable && !m.Health.Suspended }

// GroupStatus is a group as its leader describes it.
type GroupStatus struct {
	ID       uint32   `json:"id"`
	Leader   string   `json:"leader"` // "" if it is not known
	Voters   []string `json:"voters"`
	Learners []string `json:"learners,omitempty"`
	// Nodes is the target replica set; absent if every member has the group.
	Nodes []string `json:"nodes,omitempty"`
	// Settled means that the leader reports that the Raft configuration is committed.
	Settled bool    `json:"settled"`
	Lag     uint64  `json:"lag"`   // largest lag of a reachable voter, in log entries
	Bytes   int64   `json:"bytes"` // total size of its streams
	Streams int64   `json:"streams"`
	Appends float64 `json:"appends"`        // rate per second, averaged over about an hour
	Slots   int     `json:"slots"`          // slots owned; 0 if the group holds no streams
	Into    uint32  `json:"into,omitempty"` // the child group of a split in progress
	Stored  Stored  `json:"stored,omitzero"`

	// Behind lists the voters and learners that answer, but have not caught up.
	Behind []string `json:"behind,omitempty"`
	// Mismatched lists the members whose replicas have other committed voters than the leader.
	Mismatched []string `json:"mismatched,omitempty"`

	// DominantKey is set if the group is too large, but is not split because most of it has this
	// affinity key. Clients choose keys, so quote it for display.
	DominantKey string `json:"dominant_key,omitempty"`

	Unflushed int64 `json:"-"` // see Load
}

// Summarize turns a view into a status. The caller fills in Status.Moves.
func Summarize(r membership.List, v View) Status {
	s := Status{Cluster: r.Cluster, MemberList: r.Version, Groups: make([]GroupStatus, 0, len(v.Groups)), Moves: []string{}, Placement: v.Placement.Version}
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
			ID:        m.ID,
			Address:   m.Address,
			Disk:      m.Disk,
			State:     m.State,
			Since:     m.Since,
			Replaced:  m.Successor != nil,
			Zone:      m.Zone,
			Reachable: seen.Reachable || seen.Health.Suspended,
			Gone:      seen.Gone,
			Cold:      seen.Cold,
			Health:    seen.Health,
			Bill:      seen.Bill,
			Volume:    seen.Volume,
		}
		for i := range v.Groups {
			status.count(&v.Groups[i])
		}
		s.Members = append(s.Members, status)
	}
	return s.WithLag(v)
}

// WithLag returns the status with the lag that a view of the same groups shows, and with who has
// caught up in it.
func (s Status) WithLag(v View) Status {
	s.Members, s.Groups = slices.Clone(s.Members), slices.Clone(s.Groups)
	members := make(map[string]*MemberStatus, len(s.Members))
	for i := range s.Members {
		m := &s.Members[i]
		members[m.ID], m.CaughtUp, m.Lag = m, 0, 0
	}
	for i, g := range v.Groups {
		status := &s.Groups[i]
		status.Lag, status.Behind = 0, g.Trailing
		for _, id := range g.Voters {
			status.Lag = max(status.Lag, g.Lag[id])
		}
		for _, id := range slices.Concat(g.Voters, g.Learners) {
			m, listed := members[id]
			if !listed {
				continue
			}
			m.Lag = max(m.Lag, g.Lag[id])
			if g.caughtUp(id) {
				m.CaughtUp++
			}
		}
	}
	return s
}

// Behind counts the groups in which a member answers, but has not caught up.
func (s Status) Behind(id string) (n int) {
	for _, g := range s.Groups {
		if slices.Contains(g.Behind, id) {
			n++
		}
	}
	return n
}

func (g Group) status() GroupStatus {
	return GroupStatus{
		ID:          g.ID,
		Leader:      g.Leader,
		Voters:      g.Voters,
		Learners:    g.Learners,
		Settled:     g.Settled,
		Bytes:       g.Load.Bytes,
		Streams:     g.Load.Streams,
		Appends:     g.Load.Appends,
		Slots:       g.Slots,
		Into:        g.Into,
		Stored:      g.Stored,
		Unflushed:   g.Load.Unflushed,
		Mismatched:  g.Mismatched,
		DominantKey: g.Load.DominantKey,
	}
}

func (s *MemberStatus) count(g *Group) {
	if g.Leader == s.ID {
		s.Leads++
	}
	switch {
	case g.votes(s.ID):
		s.Votes++
	case g.learns(s.ID):
		s.Learns++
	}
}

// Replicas returns the group's target replica set, or all members if the placement has no replica
// sets.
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

// NonMembers returns those of the ids that no member has.
func (s Status) NonMembers(ids []string) (absent []string) {
	for _, id := range ids {
		if _, member := s.Member(id); !member {
			absent = append(absent, id)
		}
	}
	return absent
}

// wantedVoters returns how many voters the group should have once the absent nodes have joined.
func (s Status) wantedVoters(g GroupStatus) int {
	placed := len(s.wanted(g))
	if s.PerGroup == 0 {
		return placed + len(s.Absent)
	}
	return max(placed, min(placed+len(s.Absent), s.PerGroup))
}

// wanted returns the ids of the members that should be the group's voters. That is the group's
// replica set. If the placement has no replica sets, it is all members that are not leaving.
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

// Moving reports whether the group's configuration is changing or differs from its target.
func (s Status) Moving(g GroupStatus) bool {
	voters := slices.SortedFunc(slices.Values(g.Voters), membership.CompareIDs)
	return !g.Settled || len(g.Learners) > 0 || !slices.Equal(voters, s.wanted(g))
}

// Splitting counts the groups with a split in progress.
func (s Status) Splitting() (n int) {
	for _, g := range s.Groups {
		if g.Into != 0 {
			n++
		}
	}
	return n
}

// Dominated describes each group that is too large, but is not split because of one affinity key.
func (s Status) Dominated() (lines []string) {
	for _, g := range s.Groups {
		if g.DominantKey != "" {
			lines = append(lines, fmt.Sprintf("group %d is too large, but most of it has the affinity key %q", g.ID, g.DominantKey))
		}
	}
	return lines
}

// UnderReplicated counts the groups that have fewer reachable voters than they should.
func (s Status) UnderReplicated() (n int) {
	up := make(map[string]bool, len(s.Members))
	for _, m := range s.Members {
		up[m.ID] = m.works()
	}
	for _, g := range s.Groups {
		reachable := 0
		for _, id := range g.Voters {
			if up[id] {
				reachable++
			}
		}
		if reachable < s.wantedVoters(g) {
			n++
		}
	}
	return n
}
