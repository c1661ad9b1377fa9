package admin

import (
	"slices"

	"ursula/control/placement"
)

// MayRestart is Healthy, except that members that are locked out of their object store do not stand
// in the way: a restart is how they get working credentials.
func MayRestart(id string) Goal {
	return func(s Status) (bool, string) {
		shared := shareStore(s)
		return Healthy(excuse(s, func(m placement.MemberStatus) bool { return m.ID == id || shared }))
	}
}

// Restarted is like MayRestart, but the member itself must have reached its object store. So a
// rollout of wrong credentials stops at the first node.
func Restarted(id string) Goal {
	return func(s Status) (bool, string) {
		shared := shareStore(s)
		return Healthy(excuse(s, func(m placement.MemberStatus) bool { return m.ID != id && shared }))
	}
}

// shareStore reports whether all cold objects are in one store, so that no member needs the copies
// of another one.
func shareStore(s Status) bool {
	return !slices.ContainsFunc(s.Members, func(m placement.MemberStatus) bool {
		return m.Cold.Store == "" || m.Cold.Store != s.Members[0].Cold.Store || m.Cold.Moving && !m.LockedOut()
	})
}

// excuse returns a status in which the chosen members are not locked out.
func excuse(s Status, chosen func(placement.MemberStatus) bool) Status {
	s.Members = slices.Clone(s.Members)
	for i, m := range s.Members {
		if m.LockedOut() && chosen(m) {
			s.Members[i].Cold.Unseen = 0
		}
	}
	return s
}
