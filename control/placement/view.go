package placement

import (
	"slices"

	"ursula/control/membership"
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
	// LeaderReported says that the leader answered, and itself says that it leads.
	LeaderReported bool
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
func (g Group) caughtUp(id string, maxLag uint64) bool {
	lag, known := g.Lag[id]
	return known && lag <= maxLag
}

// View is what a plan is made from. Members and groups are in the order of their
// ids.
type View struct {
	Members   []Member
	Groups    []Group
	Placement Placement // that the moves are to reach
	Splitting bool      // a group is about to give slots to a new one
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
		if leader, here := follows[g.ID]; !g.LeaderReported || here && leader != g.Leader {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

// FullyJoined says that the member is a voter of every group that it is to have, for certain. A new
// member that the placement does not name yet is to have none.
func (v View) FullyJoined(id string) bool {
	m := v.member(id)
	return v.all(func(g Group) bool { return g.votes(id) || m.stays() && !v.wants(g, m) })
}

// FullyRemoved says that no group has the member, for certain, and that none is to have it.
func (v View) FullyRemoved(id string) bool {
	named := func(g Group) bool { return v.Placement.Groups != nil && v.wants(g, Member{ID: id}) }
	return v.all(func(g Group) bool { return !g.votes(id) && !g.learns(id) && !named(g) })
}

// all says that something is known of every group. Of no groups nothing is known.
func (v View) all(holds func(Group) bool) bool {
	fails := func(g Group) bool { return !g.Settled || !holds(g) }
	return len(v.Groups) > 0 && !slices.ContainsFunc(v.Groups, fails)
}

// Assemble makes a view of the member list, the slots and what the members report, self among
// them. Members without a report are not reachable. own is what self knows; it
// must have been read before the reports were asked for, so that a follower that
// keeps up is not behind in them.
func Assemble(r membership.List, slots Slots, own []Replica, reports map[string]Report) View {
	v := View{Splitting: slots.splitting()}
	for _, m := range r.Members {
		report, answered := reports[m.ID]
		v.Members = append(v.Members, Member{
			ID: m.ID, State: m.State, Zone: m.Zone, Reachable: answered, Unfit: report.Unfit,
			Cold: report.Cold, Health: report.Health, Bill: report.Bill, Volume: report.Volume,
		})
	}
	a := assembly{led: map[uint32]claim{}, logs: map[uint32]map[string]Log{}}
	for id, report := range reports {
		a.add(id, report)
	}
	replicas := make([]Replica, slots.groups(r.Groups, own, reports))
	for id := range replicas {
		replicas[id].Group = uint32(id) // of which self may have none
	}
	for _, o := range own {
		replicas[o.Group] = o
	}
	for _, o := range replicas {
		g := a.group(o)
		g.Slots, g.Into = slots.of(g.ID)
		v.Groups = append(v.Groups, g)
	}
	return v
}

// claim is what the leader of a group says of it.
type claim struct {
	leader string
	Led
}

type assembly struct {
	led  map[uint32]claim
	logs map[uint32]map[string]Log
}

// add adds a report. Of two that claim to lead a group, the later term is right.
func (a *assembly) add(id string, r Report) {
	for _, l := range r.Led {
		if l.Term > a.led[l.Group].Term {
			a.led[l.Group] = claim{id, l}
		}
	}
	for _, l := range r.Logs {
		if a.logs[l.Group] == nil {
			a.logs[l.Group] = make(map[string]Log)
		}
		a.logs[l.Group][id] = l
	}
}

// group describes a group by its leader's words, and by the own replica's when
// the leader does not answer.
func (a *assembly) group(own Replica) Group {
	c, claimed := a.led[own.Group]
	if !claimed {
		return Group{ID: own.Group, Leader: own.Leader, Voters: own.Voters, Learners: own.Learners}
	}
	g := Group{ID: own.Group, Leader: c.leader, LeaderReported: true, Settled: c.Settled, Voters: c.Voters, Learners: c.Learners, Load: c.Load, Stored: c.Stored}
	logs := a.logs[own.Group]
	g.Lag = make(map[string]uint64, len(logs))
	for id, l := range logs {
		g.Open = append(g.Open, id)
		if l.Last > 0 { // what has no entry at all has not even been found by the leader
			g.Lag[id] = max(behind(l.Last, logs[c.leader].Last), behind(l.Applied, logs[c.leader].Applied))
		}
	}
	slices.SortFunc(g.Open, membership.CompareIDs)
	return g
}

// behind is by how much at is less than leader.
func behind(at, leader uint64) uint64 {
	if at >= leader {
		return 0
	}
	return leader - at
}

// Slots say how the streams' slots are divided among the groups.
type Slots struct {
	Of   []int    // number of slots, by group; none: it has no streams
	Into []uint32 // likewise: the new group that is about to get slots of this one, 0 for none; it may not be there yet
}

func (s Slots) splitting() bool {
	return slices.ContainsFunc(s.Into, func(group uint32) bool { return group != 0 })
}

// groups returns how many groups there are: those that the cluster began with, and those that somebody knows.
func (s Slots) groups(first int, own []Replica, reports map[string]Report) int {
	n := max(first, len(s.Of))
	if s.splitting() {
		n--
	}
	for _, o := range own {
		n = max(n, int(o.Group)+1)
	}
	for _, r := range reports {
		for _, l := range r.Led {
			n = max(n, int(l.Group)+1)
		}
	}
	return n
}

func (s Slots) of(group uint32) (slots int, into uint32) {
	if int(group) < len(s.Of) {
		slots = s.Of[group]
	}
	if int(group) < len(s.Into) {
		into = s.Into[group]
	}
	return slots, into
}

// Input returns what the next placement is planned from. Each group is to be on so many
// replicas; shared says that all members keep their cold objects in one store.
func (v View) Input(replicas int, shared bool) Input {
	p := Input{Replicas: replicas, Shared: shared, Splitting: v.Splitting}
	for _, m := range v.Members {
		p.Nodes = append(p.Nodes, Node{
			ID: m.ID, Zone: m.Zone, State: m.State, Ready: m.Reachable, Full: m.Unfit != "", Gone: m.Gone,
		})
	}
	for _, g := range v.Groups {
		load := GroupLoad{ID: g.ID, Slots: g.Slots}
		if g.LeaderReported {
			load = GroupLoad{
				ID: g.ID, Settled: g.Settled, Voters: g.Voters, Slots: g.Slots,
				Bytes: g.Load.Bytes, Streams: g.Load.Streams, Appends: g.Load.Appends,
			}
		}
		p.Groups = append(p.Groups, load)
	}
	return p
}

// Input returns what View's method does, and the placement, as far as a status tells.
func (s Status) Input() (Input, Placement) {
	v := Input{Replicas: s.PerGroup, Shared: s.PerGroup > 0}
	now := Placement{Version: s.Placement}
	answers := map[string]bool{}
	for _, m := range s.Members {
		v.Nodes = append(v.Nodes, Node{ID: m.ID, Zone: m.Zone, State: m.State, Ready: m.Reachable, Full: m.Unfit != "", Gone: m.Gone})
		answers[m.ID] = m.Reachable
	}
	for _, g := range s.Groups {
		load := GroupLoad{ID: g.ID, Slots: g.Slots}
		if answers[g.Leader] {
			load = GroupLoad{
				ID: g.ID, Settled: g.Settled, Voters: g.Voters, Slots: g.Slots, Bytes: g.Bytes, Streams: g.Streams, Appends: g.Appends,
			}
		}
		v.Groups = append(v.Groups, load)
		if g.Nodes != nil {
			now.Groups = append(now.Groups, g.Nodes)
		}
	}
	return v, now
}
