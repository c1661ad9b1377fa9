package admin

import (
	"fmt"

	"ursula/control/membership"
	"ursula/control/placement"
)

// Goal is a condition to wait for. It reports whether a status satisfies it, and describes the
// progress.
type Goal func(Status) (reached bool, progress string)

// Knows reports whether the status is at least as new as a version of the member list.
func (s Status) Knows(list uint64) bool {
	return s.MemberList >= list
}

// fromVersion defers g until the status reflects the given version of the member list. The polled
// node may lag behind the one that wrote it.
func fromVersion(list uint64, g Goal) Goal {
	return func(s Status) (bool, string) {
		if !s.Knows(list) {
			return false, fmt.Sprintf("node %s has not heard of it yet", s.Node)
		}
		return g(s)
	}
}

// Joined is reached when the member is active, or has been drained since.
func Joined(id string, list uint64) Goal {
	return fromVersion(list, func(s Status) (bool, string) {
		m, ok := s.Member(id)
		switch {
		case !ok:
			return false, fmt.Sprintf("node %s is not a member: it was removed meanwhile", id)
		case m.State == membership.Active || m.State == membership.Draining:
			return true, fmt.Sprintf("node %s is %s: %s", id, m.State, describeVotes(m, len(s.Groups)))
		case m.State == membership.Joining && m.Disk == "":
			return false, fmt.Sprintf("node %s is joining: waiting for a node to connect from %s", id, m.Address)
		case m.State == membership.Joining && !m.Reachable:
			return false, fmt.Sprintf("node %s is joining: it does not answer", id)
		}
		progress := fmt.Sprintf("node %s is %s: a voter of %d of %d groups, catching up in %d",
			id, m.State, m.Votes, len(s.Groups), m.Learns)
		if !m.Cold.Complete() {
			progress += ", " + m.Cold.String()
		}
		return false, progress
	})
}

func describeVotes(m placement.MemberStatus, groups int) string {
	if m.Votes == groups {
		return fmt.Sprintf("a voter of all %d groups", groups)
	}
	return fmt.Sprintf("a voter of %d of %d groups, and gets its share", m.Votes, groups)
}

// Left is reached when there is no such member.
func Left(id string, list uint64) Goal {
	return fromVersion(list, func(s Status) (bool, string) {
		m, ok := s.Member(id)
		if !ok {
			return true, fmt.Sprintf("node %s has left", id)
		}
		return false, fmt.Sprintf("node %s is %s: in %d of %d groups, leads %d%s",
			id, m.State, m.Votes+m.Learns, len(s.Groups), m.Leads, describeWait(s, m))
	})
}

// describeWait names the joining member that a leaving one waits for, if any. A reachable voter
// leaves only after new members have joined.
func describeWait(s Status, leaving placement.MemberStatus) string {
	for _, m := range s.Members {
		if m.State == membership.Joining && leaving.Reachable && leaving.Votes > 0 {
			return fmt.Sprintf("; it stays until node %s has joined", m.ID)
		}
	}
	return ""
}

// Replaced is reached when the new member is active, the old one has left, and all groups have
// their voters again.
func Replaced(old, by string, list uint64) Goal {
	joined, left := Joined(by, list), Left(old, list)
	return func(s Status) (bool, string) {
		reached, progress := joined(s)
		if reached && old != by {
			reached, progress = left(s)
		}
		// A node that has left knows no groups any more. It was running, so each of its groups got
		// another voter first.
		if complete, lacking := AllVoters(s); reached && !complete && (s.Node != old || old == by) {
			return false, lacking
		}
		return reached, progress
	}
}

// AllVoters is reached when every group has committed as many voters as replicas, reachable or not.
// Until then, the loss of one more disk can stop a group.
func AllVoters(s Status) (bool, string) {
	if len(s.Groups) == 0 {
		return false, ErrNoStatus.Error()
	}
	staying, short := 0, 0
	for _, m := range s.Members {
		if m.State != membership.Leaving {
			staying++
		}
	}
	for _, g := range s.Groups {
		if !g.Settled || len(g.Voters) < min(s.PerGroup, staying) {
			short++
		}
	}
	return short == 0, fmt.Sprintf("%d of %d groups lack a voter", short, len(s.Groups))
}

// Drained is reached when the member leads nothing.
func Drained(id string, list uint64) Goal {
	return fromVersion(list, func(s Status) (bool, string) {
		m, _ := s.Member(id)
		return m.State == membership.Draining && m.Leads == 0,
			fmt.Sprintf("node %s is %s: leads %d of %d groups", id, m.State, m.Leads, len(s.Groups))
	})
}

// Undrained is reached when the member may lead.
func Undrained(id string, list uint64) Goal {
	return fromVersion(list, func(s Status) (bool, string) {
		m, _ := s.Member(id)
		return m.State == membership.Active, fmt.Sprintf("node %s is %s", id, m.State)
	})
}
