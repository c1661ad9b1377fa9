package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ursula/control/membership"
)

// TolerantVoters is the lowest number of voters with which a group keeps its quorum when one of
// them stops.
const TolerantVoters = 3

// Startup tracks a member that has just started, until that member is a caught-up voter of its
// groups. Until then, the member must not be reported as ready, because it does not yet help its
// groups to reach a quorum. Restarting another member at that time could leave a group without a
// quorum.
type Startup struct {
	Member string
	// NewDisk means that the member started with an empty data directory, so it may have lost a
	// replica of any group.
	NewDisk bool

	caughtUp map[uint32]bool // by group, as of the last view in which the group had a leader
}

// Pending describes what a member that has just started is still waiting for, or returns "" if the
// member is ready. The member waits until it has joined the cluster, and has caught up in the
// groups in which it votes. It also waits for any other group that has too few voters, provided
// that the member should be one of them or has a new disk. The replicas argument is the number of
// voters that a group should have.
//
// Call Pending with each new view until it returns "". While a group has no leader, the previous
// result for it stands, because leaderships keep moving to a member that has just started.
func (s *Startup) Pending(v View, replicas int) string {
	if len(v.Groups) == 0 {
		return "waiting for the reports of the other members"
	}
	if s.caughtUp == nil {
		s.caughtUp = map[uint32]bool{}
	}
	self, eligible := v.member(s.Member), 0
	for _, m := range v.Members {
		if m.mayLead() {
			eligible++
		}
	}
	votes, behind, short := 0, 0, 0
	for _, g := range v.Groups {
		switch {
		case g.votes(self.ID):
			votes++
			if g.LeaderReported {
				s.caughtUp[g.ID] = g.caughtUp(self.ID)
			}
			if !s.caughtUp[g.ID] {
				behind++
			}
		case len(g.Voters) < min(replicas, eligible) && (s.NewDisk || self.stays() && v.wants(g, self)):
			short++
		}
	}
	switch {
	case self.State == membership.Joining:
		return fmt.Sprintf("joining the cluster: a voter of %d of %d groups", votes, len(v.Groups))
	case short > 0:
		return fmt.Sprintf("waiting for %d under-replicated groups to get their voters", short)
	case behind > 0 && self.Health.Unfit == "" && self.Health.Slow == "":
		// A full or slow member is exempt: it may never catch up, but forwards requests.
		return fmt.Sprintf("catching up in %d of %d groups", behind, votes)
	}
	return ""
}

// RolloutBlocked returns the reason why a Kubernetes rolling update must pause at the given member,
// or "" if it may continue. A member pauses the update by failing its readiness probe.
//
// A StatefulSet restarts its pods from the highest ordinal to the lowest, so the members with lower
// ordinals are still to be restarted. The update must pause if one of those members is reachable,
// and its restart would leave some group without a quorum.
//
// The pause cannot make all members unready. The running member with the lowest ordinal has no
// reachable member below it, so it never pauses the update, and keeps getting requests.
func (v View) RolloutBlocked(from string) string {
	for _, m := range v.Members {
		if !m.Reachable || cmp.Or(cmp.Compare(len(m.ID), len(from)), cmp.Compare(m.ID, from)) >= 0 {
			continue
		}
		if i := slices.IndexFunc(v.Groups, func(g Group) bool { return v.needs(g, m.ID) }); i >= 0 {
			g := v.Groups[i]
			var why strings.Builder
			fmt.Fprintf(&why, "group %d would have no quorum while node %s restarts", g.ID, m.ID)
			for _, id := range without(g.Voters, m.ID) {
				if g.LeaderReported && !v.dependable(g, id) {
					why.WriteString("; it cannot depend on node " + id)
				}
			}
			return why.String()
		}
	}
	return ""
}

// dependable reports whether a voter has caught up, and will go on storing entries.
func (v View) dependable(g Group, id string) bool {
	return g.caughtUp(id) && v.member(id).Health.Dependable()
}

// needs reports whether the group depends on the given voter. It does if the other dependable
// voters are too few to form a majority.
func (v View) needs(g Group, id string) bool {
	return g.votes(id) && !isMajority(g.Voters, func(voter string) bool { return voter != id && v.dependable(g, voter) })
}

// ShouldLinger reports whether a member that is stopping should keep voting for now: some group
// depends on it, but only until other voters have caught up. Voters that are down, stopping or full
// are not worth waiting for.
func (v View) ShouldLinger(id string) bool {
	return slices.ContainsFunc(v.Groups, func(g Group) bool {
		able := func(voter string) bool {
			return voter != id && g.reported(voter) && v.member(voter).Health.Dependable()
		}
		return g.caughtUp(id) && v.needs(g, id) && isMajority(g.Voters, able)
	})
}
