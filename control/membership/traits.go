package membership

import (
	"slices"

	"ursula/core/base/feature"
	"ursula/core/base/shellquote"
)

// Traits are the properties that a node publishes in the member list. They determine which groups
// it can hold.
type Traits struct {
	Zone  string `json:"zone,omitempty"`  // failure domain; "" if unknown
	Store string `json:"store,omitempty"` // shareable object store; "" for the node's own disk
	// Replicas is the configured number of replicas per group. It is 0 in a list that release
	// 0.1 stored, which put every group on every member.
	Replicas int `json:"replicas,omitempty"`
	// Splits, Extensions and Settings are true on every running node, because release 0.10 refuses
	// a node without them. In a stored list, Extensions stands for feature.Extensions.
	Splits     bool `json:"splits,omitempty"`
	Extensions bool `json:"extensions,omitempty"`
	Settings   bool `json:"settings,omitempty"`
	// FeatureVersion is the highest feature version that the node supports, or 0 below version 2.
	// In a member list it can outlive a rollback of the program.
	FeatureVersion uint64 `json:"level,omitempty"`
	// Budget is what the node can hold in memory.
	Budget Budget `json:"budget,omitzero"`
}

// featureVersion returns the highest feature version that the node supports.
func (t Traits) featureVersion() uint64 {
	if t.Extensions {
		return max(t.FeatureVersion, feature.Extensions)
	}
	return feature.Initial
}

// MaxEverywhere is the number of members that a cluster may have if every member has every group.
const MaxEverywhere = 5

// Shared reports whether all members use the same object store. Only then can a group be on a
// subset of them. Members that are leaving or have not joined yet do not count.
func (r List) Shared() bool {
	settled := r.settled()
	return len(settled) > 0 && settled[0].Store != "" &&
		!slices.ContainsFunc(settled, func(m Member) bool { return m.Store != settled[0].Store })
}

// Replicas returns the number of replicas per group, or 0 if some member does not support that
// setting. If the members' settings differ, the lowest wins, so that a rolling change does not
// oscillate.
func (r List) Replicas() int {
	if settled := r.settled(); len(settled) > 0 {
		return slices.MinFunc(settled, func(a, b Member) int { return a.Traits.Replicas - b.Traits.Replicas }).Traits.Replicas
	}
	return 0
}

// Spread reports whether each group should be on a subset of the members.
func (r List) Spread() bool {
	replicas := r.Replicas()
	return replicas > 0 && len(r.settled()) > replicas && r.Shared()
}

// Spread returns a new cluster's number of replicas per group, and whether each group starts on a
// subset of the initial members.
func Spread(initialMembers []InitialMember) (replicas int, some bool) {
	l := initialList(initialMembers)
	return l.Replicas(), l.Spread()
}

// Settled returns the ids of the members that have joined and are not leaving.
func (r List) Settled() (ids []string) {
	for _, m := range r.settled() {
		ids = append(ids, m.ID)
	}
	return ids
}

func (r List) settled() []Member {
	return slices.DeleteFunc(slices.Clone(r.Members), func(m Member) bool { return m.State == Leaving || m.Disk == "" })
}

// Describe updates a member's traits.
func (r List) Describe(id string, t Traits) (List, error) {
	m, err := r.member(id)
	if err != nil || m.Traits == t {
		return r, err
	}
	m.Traits = t
	return r.put(m)
}

// checkCompatible returns an error if a node with these traits may not join. It must support the
// cluster's features. If the groups are spread, or must be with one more member, it must also use
// the others' object store.
func (r List) checkCompatible(id string, t Traits) error {
	if t.FeatureVersion < max(r.FeatureVersion(), feature.Oldest) {
		return refuse(ErrVersion,
			"node %s runs an earlier version, which cannot read what the others write: start it with the version of the other members", id)
	}
	settled := r.settled()
	if !r.Shared() || len(settled) < MaxEverywhere && !r.Spread() || t.Store == settled[0].Store && t.Replicas > 0 {
		return nil
	}
	return refuse(ErrStore, "node %s must put cold objects where the other members do, because not every member of this cluster has every group: "+
		"start it with the same version and --cold %s", id, shellquote.Word(settled[0].Store))
}

// checkCapacity returns an error if one more member would need a shared object store that the
// cluster lacks.
func (r List) checkCapacity(id string) error {
	if staying := len(r.Members) - r.Count(Leaving); staying < MaxEverywhere || r.Shared() {
		return nil
	}
	return refuse(ErrStore, "node %s would be member %d: more than %d need a store that all of them share, because each has only some of the groups then: "+
		"start all members with --cold s3://BUCKET/PREFIX first", id, len(r.Members)-r.Count(Leaving)+1, MaxEverywhere)
}
