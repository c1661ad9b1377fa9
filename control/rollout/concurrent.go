package rollout

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ursula/control/admin"
	"ursula/control/membership"
)

// queue keeps rollouts that run at the same time from stopping their nodes at the same moment, when
// neither could see the other's stop yet. Each has drained its node before, so at least one of them
// sees both drains.
//
// A drain does not say who made it, and an operator's may last for ever. So a rollout that sees
// another drain only delays its stop, by one turn for each draining member up to its own. By then,
// a node with an earlier turn is seen to be stopping.
type queue struct {
	turn, longest time.Duration

	seen  string    // the draining members and their leaderships; "" while the node must not stop
	since time.Time // when seen last changed; all rollouts notice at about the same time
}

// admit returns the verdict, unless it calls for a stop before the node's turn. It must get every
// verdict of the step.
func (q *queue) admit(v Verdict, s admin.Status, id string) Verdict {
	ids := draining(s)
	if v.Act != Stop || len(ids) < 2 {
		q.seen = ""
		return v
	}
	var seen strings.Builder
	for _, other := range ids {
		m, _ := s.Member(other)
		fmt.Fprintln(&seen, other, m.Leads)
	}
	if seen.String() != q.seen {
		q.seen, q.since = seen.String(), time.Now()
	}
	turn := min(q.turn, q.longest/time.Duration(len(ids)))
	if time.Since(q.since) < turn*time.Duration(slices.Index(ids, id)+1) {
		return Verdict{Why: fmt.Sprintf("node %s waits for its turn", id)}
	}
	return v
}

// draining returns the ids of the draining members, in order.
func draining(s admin.Status) (ids []string) {
	for _, m := range s.Members {
		if m.State == membership.Draining {
			ids = append(ids, m.ID)
		}
	}
	slices.SortFunc(ids, membership.CompareIDs)
	return ids
}

// hintAtOthers returns an addition to the reason for a wait if other members than the given one are
// draining, or "".
func hintAtOthers(s admin.Status, id string) string {
	others := slices.DeleteFunc(draining(s), func(other string) bool { return other == id })
	if len(others) == 0 {
		return ""
	}
	return fmt.Sprintf(" (an operator or another rollout has drained node %s)", strings.Join(others, ", "))
}

// request is a drain or undrain that the cluster has accepted.
type request struct {
	verb Verb
	list uint64 // the version of the member list that records it
}

// pending reports whether the verdict calls for the request again only because the status is older
// than it.
func (r request) pending(v Verdict, s admin.Status) bool {
	return v.Act == r.verb && s.MemberList < r.list
}

// reversed reports whether a later change has undone the request. Two rollouts that repeated theirs
// would both time out.
func (r request) reversed(v Verdict, s admin.Status, id string) bool {
	m, _ := s.Member(id)
	return r.list != 0 && v.Act == r.verb && s.MemberList > r.list && (m.State == membership.Active || m.State == membership.Draining)
}
