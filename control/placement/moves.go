package placement

import (
	"context"
	"fmt"
	"slices"

	"ursula/control/membership"
)

// movePlanner makes one plan.
type movePlanner struct {
	View
	limits    Limits
	moves     []Move
	members   map[string]Member
	staying   []string        // members that do not leave
	busy      map[uint32]bool // groups that have a move
	changes   map[string]int  // planned, by leader
	learners  map[string]int  // fed or about to be, by leader
	transfers map[string]int  // planned, by leader
	leads     map[string]int  // groups that each member leads, transfers counted in
}

// Moves returns the next moves, at most one a group. Those of a leader that cannot
// be reached are not planned: it cannot carry them out, and its followers elect
// another.
func Moves(v View, l Limits) []Move {
	p := &movePlanner{
		View: v, limits: l, members: map[string]Member{}, busy: map[uint32]bool{}, changes: map[string]int{},
		learners: map[string]int{}, transfers: map[string]int{}, leads: map[string]int{},
	}
	for _, m := range v.Members {
		p.members[m.ID] = m
		if m.stays() {
			p.staying = append(p.staying, m.ID)
		}
	}
	for _, g := range v.Groups {
		p.leads[g.Leader]++
		p.learners[g.Leader] += p.replicatingLearners(g)
	}
	p.evacuate()
	p.handOff()
	p.changeMembers()
	p.balance()
	return p.moves
}

// member returns a member; nobody of the member list is to be taken out wherever it is found.
func (p *movePlanner) member(id string) Member {
	if m, known := p.members[id]; known {
		return m
	}
	return Member{ID: id, State: membership.Leaving}
}

// wanted returns the members that are to vote in a group.
func (p *movePlanner) wanted(g Group) []string { return p.Placement.Of(g.ID, p.staying) }

// replicatingLearners counts the learners that take the log now and will become voters as soon as
// they can.
func (p *movePlanner) replicatingLearners(g Group) (n int) {
	for _, id := range g.Learners {
		if m := p.member(id); p.wants(g, m) && m.Reachable && !p.waitsForJoiner(g, m) {
			n++
		}
	}
	return n
}

func (p *movePlanner) plan(g Group, k Kind, id, why string) {
	p.busy[g.ID] = true
	p.moves = append(p.moves, Move{Group: g.ID, Kind: k, Member: id, Leader: g.Leader, Why: why})
}

// led returns the groups that can have a move: they have a leader that answers.
func (p *movePlanner) led() (groups []Group) {
	for _, g := range p.Groups {
		if g.Leader != "" && p.member(g.Leader).Reachable && !p.busy[g.ID] {
			groups = append(groups, g)
		}
	}
	return groups
}

// majority is how many of so many voters decide.
func majority(voters int) int { return voters/2 + 1 }

// Kind is what a move does.
type Kind string

// The kinds of moves.
const (
	AddLearner Kind = "add learner"
	Promote    Kind = "promote"
	Remove     Kind = "remove"
	Transfer   Kind = "transfer"
)

// Move is one change of one group. It is carried out by its leader.
type Move struct {
	Group  uint32
	Kind   Kind
	Member string // the member that is added, or that is to lead
	Leader string // of the group, by the view
	Why    string
}

func (m Move) String() string {
	return fmt.Sprintf("group %d on %s: %s %s (%s)", m.Group, m.Leader, m.Kind, m.Member, m.Why)
}

// Mover changes a group that this node leads, and returns once that is committed.
// An error leaves the outcome open; the next view shows it. Methods may be called
// concurrently for different groups.
type Mover interface {
	AddLearner(ctx context.Context, group uint32, id string) error
	Promote(ctx context.Context, group uint32, id string) error
	Remove(ctx context.Context, group uint32, id string) error
	Transfer(ctx context.Context, group uint32, id string) error
}

// Do carries the move out.
func (m Move) Do(ctx context.Context, by Mover) error {
	var do func(context.Context, uint32, string) error
	switch m.Kind {
	case AddLearner:
		do = by.AddLearner
	case Promote:
		do = by.Promote
	case Remove:
		do = by.Remove
	case Transfer:
		do = by.Transfer
	}
	if err := do(ctx, m.Group, m.Member); err != nil {
		return fmt.Errorf("%v: %w", m, err)
	}
	return nil
}

// changeMembers brings the voters of each group nearer to the placement.
func (p *movePlanner) changeMembers() {
	for _, g := range p.led() {
		if p.changes[g.Leader] >= p.limits.Changes || !p.hasQuorum(g.Voters) || !p.placed(g) {
			continue
		}
		before := len(p.moves)
		p.changeGroup(g)
		p.changes[g.Leader] += len(p.moves) - before
	}
}

// placed says that it is known which nodes are to have the group.
func (p *movePlanner) placed(g Group) bool {
	return p.Placement.Groups == nil || int(g.ID) < len(p.Placement.Groups)
}

// changeGroup plans the first change that the group may have now. The order is
// such that a group never tolerates fewer failures on its way than it did before:
// a voter that does not answer adds nothing but to the majority, so it goes at
// once; one that still answers goes last, after those that come.
func (p *movePlanner) changeGroup(g Group) {
	for _, step := range []func(Group) bool{p.removeNonVoting, p.promote, p.add, p.removeVoter} {
		if step(g) {
			return
		}
	}
}

// removeNonVoting removes a member that is to go and has no say: it does not answer, or
// does not vote.
func (p *movePlanner) removeNonVoting(g Group) bool {
	for _, id := range slices.Concat(g.Voters, g.Learners) {
		m := p.member(id)
		if p.wants(g, m) || id == g.Leader || m.Reachable && g.votes(id) || !p.hasQuorum(without(g.Voters, id)) {
			continue
		}
		p.plan(g, Remove, id, removalReason(m))
		return true
	}
	return false
}

func removalReason(m Member) string {
	if m.State == membership.Leaving {
		return "it leaves"
	}
	return "it gives the group up"
}

func (p *movePlanner) promote(g Group) bool {
	for _, id := range g.Learners {
		m := p.member(id)
		if p.wants(g, m) && m.Reachable && g.caughtUp(id, p.limits.Lag) && m.Cold.Complete() &&
			!p.waitsForJoiner(g, m) && p.hasQuorum(append(slices.Clone(g.Voters), id)) {
			p.plan(g, Promote, id, "it has caught up")
			p.learners[g.Leader]--
			return true
		}
	}
	return false
}

// waitsForJoiner says that a group has a voter that is still joining, and that comes before
// next, who shall be one too. Until it is active, cold objects are put without
// counting it; a second one could then make a majority with it that lacks the newest
// of them. They come in the order of their ids, so that no two wait for each other.
func (p *movePlanner) waitsForJoiner(g Group, next Member) bool {
	return slices.ContainsFunc(p.Members, func(m Member) bool {
		return m.State == membership.Joining && m.Reachable && m.ID < next.ID && g.votes(m.ID)
	})
}

// add lets a member have the log, when it has opened a replica to take it.
func (p *movePlanner) add(g Group) bool {
	for _, id := range p.wanted(g) {
		m := p.member(id)
		if g.votes(id) || g.learns(id) || !m.Reachable || !slices.Contains(g.Open, id) || p.learners[g.Leader] >= p.limits.Learners {
			continue
		}
		p.plan(g, AddLearner, id, fmt.Sprintf("it is %s", m.State))
		p.learners[g.Leader]++
		return true
	}
	return false
}

// lacksVoter says that a member that is to vote does not yet.
func (p *movePlanner) lacksVoter(g Group) bool {
	return slices.ContainsFunc(p.wanted(g), func(id string) bool { return !g.votes(id) })
}

// removeVoter removes a voter that is to go, once those that are to vote do, and those
// who stay have what it may be needed for. While the group splits, the voter needs it until the
// new group's first state is on its disk.
func (p *movePlanner) removeVoter(g Group) bool {
	if p.lacksVoter(g) || g.Into != 0 {
		return false
	}
	for _, id := range g.Voters {
		rest := without(g.Voters, id)
		if m := p.member(id); !p.wants(g, m) && id != g.Leader && p.hasQuorum(rest) && p.coldObjectsSafe(rest) {
			p.plan(g, Remove, id, removalReason(m))
			return true
		}
	}
	return false
}

// hasQuorum says that a majority of these voters answers.
func (p *movePlanner) hasQuorum(voters []string) bool {
	answer := 0
	for _, id := range voters {
		if p.member(id).Reachable {
			answer++
		}
	}
	return answer >= majority(len(voters))
}

func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(o string) bool { return o == id })
}
