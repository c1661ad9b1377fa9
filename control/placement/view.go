package placement

import (
	"slices"

	"ursula/control/membership"
)

// Member is the currently observed state of a node in the member list.
type Member struct {
	ID        string
	State     membership.State
	Zone      string // failure domain; "" if unknown
	Reachable bool   // the member reported and is not suspended, so it counts towards quorums
	Gone      bool   // unreachable for so long that its groups are reassigned
	Cold      Cold   // how complete its copies of the cold objects are
	Health    Health
	Bill      Bill   // informational; planning ignores it
	Volume    Volume // informational; planning ignores it
}

// mayLead reports whether the member should get a share of the leaderships.
func (m Member) mayLead() bool { return m.ableToLead() && m.Health.Unfit == "" }

// ableToLead reports whether leaderships can be transferred to the member, if only as a last
// resort.
func (m Member) ableToLead() bool {
	return m.State == membership.Active && m.Reachable && m.Health.Dependable()
}

// mustNotLead reports whether the member's leaderships must be transferred away. This is not the
// opposite of ableToLead: a joining member is given no leaderships, but may keep one that it won in
// an election.
func (m Member) mustNotLead() bool {
	return m.State == membership.Draining || m.State == membership.Leaving || !m.Health.Dependable()
}

// stays reports whether the member remains in the cluster.
func (m Member) stays() bool { return m.State != membership.Leaving }

// Group is the state of a group as its leader reports it, or else as the local replica sees it.
type Group struct {
	ID       uint32
	Leader   string // "" if none is known
	Voters   []string
	Learners []string // receive the log but do not vote
	Open     []string // reachable members that have opened a replica, which may still be empty
	Load     Load     // load as reported by the leader
	Stored   Stored   // checkpoint progress as reported by the leader
	Slots    int      // number of slots that the group owns; 0 if it holds no streams
	Into     uint32   // the child group of a split in progress, 0 for none
	Deferral Deferral // set by LongWork.Observe
	// LeaderReported is true if the member in the Leader field has itself reported that it leads
	// the group.
	LeaderReported bool
	// Settled is true if the leader reported that Voters and Learners are committed. An election
	// can then no longer undo that configuration.
	Settled bool
	// Indivisible is true if the leader's term is too high for a split (see maxSplitTerm).
	Indivisible bool
	// Lag is the number of log entries by which each member trails the leader. If a member is not
	// in the map, its lag is unknown.
	Lag map[string]uint64
	// Committed is the highest index that a replica had applied at the poll. Trailing lists the
	// voters and learners in Lag that have not been seen to reach it.
	Committed uint64
	Trailing  []string
	// Mismatched lists the members whose replicas have other committed voters than the leader.
	// Planning ignores it.
	Mismatched []string
}

func (g Group) votes(id string) bool  { return slices.Contains(g.Voters, id) }
func (g Group) learns(id string) bool { return slices.Contains(g.Learners, id) }

// View is the observed cluster state that Moves works from. Members and groups are sorted by id.
type View struct {
	Members   []Member
	Groups    []Group
	Placement Placement // the target of the moves
	Splitting bool      // a split is in progress
}

// wants reports whether the member should be a voter of the group. If the placement has no replica
// sets (Placement.Groups), every member should, unless it is leaving the cluster. With replica
// sets, every member in the group's set should, even one that is leaving. A leaving member stays in
// the set until Plan removes it, because there may be no replacement for it yet.
func (v View) wants(g Group, m Member) bool {
	if v.Placement.Groups == nil {
		return m.stays()
	}
	return slices.Contains(v.Placement.Of(g.ID, nil), m.ID)
}

// Limits bound how many moves (Raft configuration changes and leadership transfers) run at once, so
// that the nodes are not overloaded. A move counts against the node that leads its group. Each node
// has its own count, so that a stuck node cannot block the moves of other nodes.
type Limits struct {
	Changes   int // concurrent configuration changes
	Learners  int // learners that catch up concurrently
	Transfers int // concurrent leadership transfers
}

// DefaultLimits returns limits that suit up to 1024 groups.
func DefaultLimits() Limits { return Limits{Changes: 16, Learners: 16, Transfers: 8} }

func (v View) member(id string) Member {
	for _, m := range v.Members {
		if m.ID == id {
			return m
		}
	}
	// A node that is not in the member list counts as leaving, so that it is removed from all
	// groups.
	return Member{ID: id, State: membership.Leaving}
}

// MayLead reports whether a member should get a share of the leaderships.
func (v View) MayLead(id string) bool { return v.member(id).mayLead() }

// Unserved returns the groups that this node cannot serve. A group is unserved in two cases:
//   - No reachable member reports being its leader.
//   - A member does, but this node's replica of the group (in own) follows a different leader, or
//     none.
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

// FullyJoined reports whether the member has become a voter of every group that the placement
// assigns to it. The result is false while any group's Raft configuration is not known to be
// committed, because an uncommitted change can still be lost.
//
// A new member that is in no replica set yet has no groups to wait for, so it counts as fully
// joined.
func (v View) FullyJoined(id string) bool {
	m := v.member(id)
	return v.all(func(g Group) bool { return g.votes(id) || m.stays() && !v.wants(g, m) })
}

// FullyRemoved reports whether the member has left all groups: it is not a voter or learner in any
// group, and it is in no target replica set. The result is false while any group's Raft
// configuration is not known to be committed.
func (v View) FullyRemoved(id string) bool {
	named := func(g Group) bool { return v.Placement.Groups != nil && v.wants(g, Member{ID: id}) }
	return v.all(func(g Group) bool { return !g.votes(id) && !g.learns(id) && !named(g) })
}

// all reports whether every group has a committed configuration and satisfies cond. It returns
// false for a view without groups.
func (v View) all(cond func(Group) bool) bool {
	fails := func(g Group) bool { return !g.Settled || !cond(g) }
	return len(v.Groups) > 0 && !slices.ContainsFunc(v.Groups, fails)
}

// Assemble builds a view from the member list, the slots and the members' reports. The reports must
// include this node's. A member without a report counts as unreachable.
//
// The caller must read the state of the local replicas (own) before it requests the reports. In the
// opposite order, the log of a group that this node leads could grow after the followers have
// reported their positions. Followers that keep up would then appear to lag.
func Assemble(r membership.List, slots Slots, own []Replica, reports map[string]Report) View {
	v := View{Splitting: slots.splitting()}
	for _, m := range r.Members {
		report, answered := reports[m.ID]
		v.Members = append(v.Members, Member{
			ID:        m.ID,
			State:     m.State,
			Zone:      m.Zone,
			Reachable: answered && !report.Health.Suspended,
			Cold:      report.Cold,
			Health:    report.Health,
			Bill:      report.Bill,
			Volume:    report.Volume,
		})
	}
	a := assembly{led: make(map[uint32]claim, len(own)), logs: logsByGroup(reports)}
	for id, report := range reports {
		a.add(id, report)
	}
	replicas := make([]Replica, slots.groups(r.Groups, own, reports))
	for id := range replicas {
		// This is a placeholder, which the next loop overwrites if there is a local replica.
		replicas[id].Group = uint32(id)
	}
	for _, o := range own {
		replicas[o.Group] = o
	}
	v.Groups = slices.Grow(v.Groups, len(replicas))
	for _, o := range replicas {
		g := a.group(o)
		g.Slots, g.Into = slots.of(g.ID)
		v.Groups = append(v.Groups, g)
	}
	return v
}

// claim is a member's report that it leads a group.
type claim struct {
	leader string
	Led
}

type assembly struct {
	led  map[uint32]claim
	logs map[uint32]map[string]Log
}

// add merges a member's claims. If two members claim to lead a group, the higher term wins.
func (a *assembly) add(id string, r Report) {
	for _, l := range r.Led {
		if l.Term > a.led[l.Group].Term {
			a.led[l.Group] = claim{id, l}
		}
	}
}

// group builds a Group from its leader's report, or from the local replica if no leader reported.
func (a *assembly) group(own Replica) Group {
	c, claimed := a.led[own.Group]
	if !claimed {
		return Group{ID: own.Group, Leader: own.Leader, Voters: own.Voters, Learners: own.Learners}
	}
	g := Group{ID: own.Group, Leader: c.leader, LeaderReported: true, Settled: c.Settled, Voters: c.Voters, Learners: c.Learners, Load: c.Load, Stored: c.Stored}
	g.Indivisible = c.Term > maxSplitTerm
	logs := a.logs[own.Group]
	g.Mismatched = mismatched(c, logs)
	g.compare(logs)
	g.Open = slices.Grow(g.Open, len(logs))
	for id := range logs {
		g.Open = append(g.Open, id)
	}
	slices.SortFunc(g.Open, membership.CompareIDs)
	return g
}

// Slots describes how the slots (hash ranges of stream names) are divided among the groups.
type Slots struct {
	Of   []int    // number of slots, by group; 0 if the group holds no streams
	Into []uint32 // by group, the child of a split in progress, or 0; the child may not exist yet
}

func (s Slots) splitting() bool {
	return slices.ContainsFunc(s.Into, func(group uint32) bool { return group != 0 })
}

// groups returns the current number of groups in the cluster, which splits may have raised above
// initialCount. Groups are numbered from 0. The result is therefore the highest known group id plus
// one. The ids come from the slot assignment (s), the local replicas (own) and the members'
// reports.
//
// During a split, the slot assignment already lists the child, which may not exist yet. So the
// child counts only once a local replica or a report shows it.
func (s Slots) groups(initialCount int, own []Replica, reports map[string]Report) int {
	n := max(initialCount, len(s.Of))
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

// Input converts the view to the input of Plan. The arguments are the number of replicas per group,
// and whether all members use the same object store.
func (v View) Input(replicas int, shared bool) Input {
	p := Input{Replicas: replicas, Shared: shared, Splitting: v.Splitting}
	for _, m := range v.Members {
		p.Nodes = append(p.Nodes, Node{
			ID: m.ID, Zone: m.Zone, State: m.State, Ready: m.Reachable, Full: m.Health.Unfit != "", Gone: m.Gone,
		})
	}
	for _, g := range v.Groups {
		load := GroupLoad{ID: g.ID, Slots: g.Slots}
		if g.LeaderReported {
			load = GroupLoad{
				ID:          g.ID,
				Settled:     g.Settled,
				Voters:      g.Voters,
				Slots:       g.Slots,
				Indivisible: g.Indivisible,
				Bytes:       g.Load.Bytes,
				Streams:     g.Load.Streams,
				Appends:     g.Load.Appends,
				EntryBytes:  g.Load.EntryBytes,
				KeepWhole:   !g.Load.Spread,
			}
		}
		p.Groups = append(p.Groups, load)
	}
	return p
}

// Input converts the status to the two arguments of Plan: the cluster state and the current
// placement. Fields that a status does not contain, such as Input.PerNode, are left zero.
func (s Status) Input() (Input, Placement) {
	v := Input{Replicas: s.PerGroup, Shared: s.PerGroup > 0}
	now := Placement{Version: s.Placement}
	answers := map[string]bool{}
	for _, m := range s.Members {
		v.Nodes = append(v.Nodes, Node{ID: m.ID, Zone: m.Zone, State: m.State, Ready: m.works(), Full: m.Health.Unfit != "", Gone: m.Gone})
		answers[m.ID] = m.Reachable
	}
	for _, g := range s.Groups {
		load := GroupLoad{ID: g.ID, Slots: g.Slots}
		if answers[g.Leader] {
			load = GroupLoad{
				ID:        g.ID,
				Settled:   g.Settled,
				Voters:    g.Voters,
				Slots:     g.Slots,
				Bytes:     g.Bytes,
				Streams:   g.Streams,
				Appends:   g.Appends,
				KeepWhole: g.DominantKey != "",
			}
		}
		v.Groups = append(v.Groups, load)
		if g.Nodes != nil {
			now.Groups = append(now.Groups, g.Nodes)
		}
	}
	return v, now
}
