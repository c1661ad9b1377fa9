package membership

import (
	"slices"
	"time"
)

// State is how a member stands to its cluster.
type State string

// The states of a member.
const (
	Joining  State = "joining"  // to become a voter of its groups
	Active   State = "active"   // has its groups, or is getting them, and may lead
	Draining State = "draining" // votes and leads nothing
	Leaving  State = "leaving"  // to be taken out of its groups
)

// Limits of a member list.
const (
	MaxMembers = 64
	MaxGroups  = 4096
)

// Member is a node of the cluster.
type Member struct {
	ID      string `json:"id"`
	Address string `json:"address"` // host:port at which the other members reach it
	// Disk names the data directory; it is empty until the node has joined.
	Disk      string     `json:"disk,omitempty"`
	State     State      `json:"state"`
	Since     time.Time  `json:"since"` // of the state
	Successor *Successor `json:"successor,omitempty"`
	Traits
}

// Successor takes a leaving member's place under the same id.
type Successor struct {
	Address string `json:"address"`
}

// List is who is to belong to the cluster. It is a value: no method changes
// the member list that it is called on.
type List struct {
	Cluster string   `json:"cluster"`
	Groups  int      `json:"groups"`
	Version uint64   `json:"version"` // grows by one with each change; 0 is no list
	Members []Member `json:"members"` // by id
}

// Addresses returns those of all members, by id.
func (r List) Addresses() map[string]string {
	addresses := make(map[string]string, len(r.Members))
	for _, m := range r.Members {
		addresses[m.ID] = m.Address
	}
	return addresses
}

// Find returns the member with this id.
func (r List) Find(id string) (Member, bool) {
	if i := r.index(id); i >= 0 {
		return r.Members[i], true
	}
	return Member{}, false
}

// Count returns how many members are in one of the states.
func (r List) Count(states ...State) (n int) {
	for _, m := range r.Members {
		if slices.Contains(states, m.State) {
			n++
		}
	}
	return n
}

func (r List) index(id string) int {
	return slices.IndexFunc(r.Members, func(m Member) bool { return m.ID == id })
}

// change returns a copy of the member list, one version on, with the given members.
func (r List) change(members []Member) (List, error) {
	slices.SortFunc(members, func(a, b Member) int { return CompareIDs(a.ID, b.ID) })
	r.Members = members
	r.Version++
	if err := r.validate(); err != nil {
		return List{}, err
	}
	return r, nil
}

// put replaces the member with m's id, or adds m.
func (r List) put(m Member) (List, error) {
	members := slices.Clone(r.Members)
	if i := r.index(m.ID); i >= 0 {
		members[i] = m
	} else {
		members = append(members, m)
	}
	return r.change(members)
}

// turn gives a member another state.
func (r List) turn(m Member, s State, now time.Time) (List, error) {
	m.State, m.Since = s, now.UTC()
	return r.put(m)
}

// HasDisk reports whether a disk is that of a member.
func (r List) HasDisk(disk string) bool {
	return slices.ContainsFunc(r.Members, func(m Member) bool { return m.Disk == disk })
}
