package ctlcmd

import (
	"fmt"

	"ursula/control/admin"
	"ursula/control/membership"
	"ursula/control/placement"
)

// expectation is what a change asks of one member. It holds from the version of the member list
// that has the change, until another command overrides that.
type expectation struct {
	id    string
	holds func(m placement.MemberStatus, listed bool) bool
}

func inState(id string, state membership.State) expectation {
	return expectation{id, func(m placement.MemberStatus, _ bool) bool { return m.State == state }}
}

// staying wants a member that joins or has joined at its address.
func staying(p membership.Peer) expectation {
	return expectation{p.ID, func(m placement.MemberStatus, _ bool) bool {
		return m.Address == p.Address && m.State != membership.Leaving
	}}
}

// withNewDisk is like staying, but the member's old disk may have to leave first.
func withNewDisk(p membership.Peer) expectation {
	return expectation{p.ID, func(m placement.MemberStatus, listed bool) bool { return m.Replaced || staying(p).holds(m, listed) }}
}

// leaving wants a member that leaves without a successor, or has left.
func leaving(id string) expectation {
	return expectation{id, func(m placement.MemberStatus, listed bool) bool {
		return !listed || m.State == membership.Leaving && !m.Replaced
	}}
}

// overridden returns an error that describes the first member that is not as wanted, or nil.
func overridden(s admin.Status, wants []expectation) error {
	for _, w := range wants {
		m, listed := s.Member(w.id)
		if w.holds(m, listed) {
			continue
		}
		now := fmt.Sprintf("is %s, at %s", m.State, m.Address)
		if !listed {
			now = "is not a member"
		} else if m.Replaced {
			now = "is getting a new disk"
		}
		return fmt.Errorf("another command has overridden this change: node %s %s", w.id, now)
	}
	return nil
}
