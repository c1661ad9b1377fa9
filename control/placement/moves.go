package placement

import (
	"context"
	"fmt"
	"slices"

	"ursula/control/membership"
)

// movePlanner holds the state of one call of Moves.
type movePlanner struct {
	View
	limits    Limits
	moves     []Move
	members   map[string]Member
	staying   []string        // members that are not leaving
	busy      map[uint32]bool // groups that already have a planned move
	changes   map[string]int  // planned configuration changes, by leader
	learners  map[string]int  // learners that are catching up or about to be added, by leader
	transfers map[string]int  // planned transfers, by leader
	leads     map[string]int  // number of groups that each member leads after the planned transfers
}

// Moves returns the next moves, at most one per group. It plans none for a group whose leader is
// unreachable: that leader could not execute them, and its followers will elect another.
func Moves(v View, l Limits) []Move {
	p := &movePlanner{
		View:      v,
		limits:    l,
		members:   map[string]Member{},
		busy:      map[uint32]bool{},
		changes:   map[string]int{},
		learners:  map[string]int{},
		transfers: map[string]int{},
		leads:     map[string]int{},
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
	p.changeMembers()
	p.balance()
	return p.moves
}

// member returns the member with this id. A node that is not in the member list counts as leaving,
// so that it is removed from all groups.
func (p *movePlanner) member(id string) Member {
	if m, known := p.members[id]; known {
		return m
	}
	return Member{ID: id, State: membership.Leaving}
}

// wanted returns the members that should be the group's voters.
func (p *movePlanner) wanted(g Group) []string { return p.Placement.Of(g.ID, p.staying) }

// replicatingLearners counts the learners that are receiving the log and will be promoted once they
// have caught up.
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

// led returns the groups that are led by a reachable member and have no planned move yet. Only
// these groups can be given a move.
func (p *movePlanner) led() []Group {
	groups := make([]Group, 0, len(p.Groups))
	for _, g := range p.Groups {
		if g.Leader != "" && p.member(g.Leader).Reachable && !p.busy[g.ID] {
			groups = append(groups, g)
		}
	}
	return groups
}

// majority returns the quorum size for a number of voters.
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

// Move is a configuration change or leadership transfer of one group. The group's leader executes
// it.
type Move struct {
	Group  uint32
	Kind   Kind
	Member string // the member to add, promote, remove or make leader
	Leader string // the group's leader according to the view
	Why    string
}

func (m Move) String() string {
	return fmt.Sprintf("group %d on %s: %s %s (%s)", m.Group, m.Leader, m.Kind, m.Member, m.Why)
}

// Mover changes a group that this node leads, and returns once the change is committed. After an
// error the outcome is unknown, and the caller learns it from the members' next reports. Methods
// may be called concurrently for different groups.
type Mover interface {
	AddLearner(ctx context.Context, group uint32, id string) error
	Promote(ctx context.Context, group uint32, id string) error
	Remove(ctx context.Context, group uint32, id string) error
	Transfer(ctx context.Context, group uint32, id string) error
}

// Do executes the move.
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

// changeMembers plans configuration changes that bring each group's voters closer to the placement.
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

// placed reports whether the group's target replica set is known. The result is false for a new
// group that has not been added to the placement yet.
func (p *movePlanner) placed(g Group) bool {
	return p.Placement.Groups == nil || int(g.ID) < len(p.Placement.Groups)
}

// changeGroup plans one change of the group's Raft configuration. It takes the first of these that
// applies:
//  1. remove an unwanted learner, or an unwanted voter that is unreachable (mayReturn describes an
//     exception);
//  2. promote a learner that has caught up;
//  3. add a member of the target replica set as a learner;
//  4. remove an unwanted voter that is reachable, once all members of the target replica set are
//     voters.
//
// "Unwanted" means outside the target replica set. This order never reduces the number of failures
// that the group tolerates.
func (p *movePlanner) changeGroup(g Group) {
	for _, step := range []func(Group) bool{p.removeNonVoting, p.promote, p.add, p.removeVoter} {
		if step(g) {
			return
		}
	}
}

// removeNonVoting plans to remove a member that is outside the group's target replica set and casts
// no vote at the moment. That is either a learner or an unreachable voter. Such a member does not
// help to reach a quorum, so it can be removed before other changes are made.
func (p *movePlanner) removeNonVoting(g Group) bool {
	for _, id := range slices.Concat(g.Voters, g.Learners) {
		m := p.member(id)
		if p.wants(g, m) || id == g.Leader || m.Reachable && g.votes(id) || p.mayReturn(g, m) || !p.hasQuorum(without(g.Voters, id)) {
			continue
		}
		p.plan(g, Remove, id, removalReason(m))
		return true
	}
	return false
}

// mayReturn reports whether an unreachable voter should stay in the group until its replacement has
// become a voter. The member may only be restarting.
//
// With an odd number of voters, removing the member early gains nothing, because the quorum does
// not shrink. For example, a group of three voters needs two votes, and so does a group of two. The
// removal also adds a risk: with two voters left, the loss of either voter's disk would stop the
// group for good.
func (p *movePlanner) mayReturn(g Group, m Member) bool {
	return g.votes(m.ID) && m.stays() && len(g.Voters)%2 == 1 && p.lacksVoter(g)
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
		if p.wants(g, m) && m.Reachable && g.caughtUp(id) && m.Cold.Complete() &&
			!p.waitsForJoiner(g, m) && p.hasQuorum(append(slices.Clone(g.Voters), id)) {
			p.plan(g, Promote, id, "it has caught up")
			p.learners[g.Leader]--
			return true
		}
	}
	return false
}

// waitsForJoiner reports whether a learner's promotion must wait, because one of the group's voters
// is still in the member state Joining.
//
// A group should not have two joining voters. Without a shared object store, a leader copies each
// new cold object to the other members, but does not wait for the copies on joining members. In a
// group of three, two joining voters would be a majority that may lack the newest objects.
//
// The learner waits only for a joining voter that is reachable and whose id is lower than the
// learner's. Comparing ids prevents a deadlock. Suppose that A and B are both joining. A votes in
// one group, where B is a learner, and B votes in another, where A is a learner. If each waited for
// the other, neither would ever finish joining.
func (p *movePlanner) waitsForJoiner(g Group, learner Member) bool {
	return slices.ContainsFunc(p.Members, func(m Member) bool {
		return m.State == membership.Joining && m.Reachable && m.ID < learner.ID && g.votes(m.ID)
	})
}

// add plans to add a learner to the group. It picks a member that is in the group's target replica
// set but not yet in its Raft configuration. That member must already have opened a replica to
// receive the log.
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

// lacksVoter reports whether a member of the group's target replica set is not a voter yet.
func (p *movePlanner) lacksVoter(g Group) bool {
	return slices.ContainsFunc(p.wanted(g), func(id string) bool { return !g.votes(id) })
}

// removeVoter plans to remove a voter that is outside the target replica set. It does so only if
// all of these hold:
//   - all members of the target replica set are voters;
//   - a majority of the remaining voters is reachable and has caught up;
//   - every majority of the remaining voters includes one that has all cold objects (see
//     coldObjectsSafe);
//   - the group is not being split. Each voter creates the child's initial state from its replica
//     of the parent, and must keep that replica until the child's state is on disk.
func (p *movePlanner) removeVoter(g Group) bool {
	if p.lacksVoter(g) || g.splitting() {
		return false
	}
	for _, id := range g.Voters {
		rest := without(g.Voters, id)
		if m := p.member(id); !p.wants(g, m) && id != g.Leader && p.hasQuorum(rest) && isMajority(rest, g.caughtUp) && p.coldObjectsSafe(rest) {
			p.plan(g, Remove, id, removalReason(m))
			return true
		}
	}
	return false
}

// hasQuorum reports whether a majority of the voters is reachable.
func (p *movePlanner) hasQuorum(voters []string) bool {
	return isMajority(voters, func(id string) bool { return p.member(id).Reachable })
}

// isMajority reports whether a majority of the voters satisfies cond.
func isMajority(voters []string, cond func(id string) bool) bool {
	n := 0
	for _, id := range voters {
		if cond(id) {
			n++
		}
	}
	return n >= majority(len(voters))
}

func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(o string) bool { return o == id })
}
