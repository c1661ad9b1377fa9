package membership

import (
	"slices"

	"ursula/core/base/feature"
)

// lastInferred is the highest feature version that releases up to 0.3 infer from the members'
// traits. Traits outlive a rollback of the binary, so later versions are decided instead
// (List.Decided).
const lastInferred = feature.Index

// FeatureVersion returns the feature version that the cluster has reached. It never decreases, and
// nodes that do not support it cannot join. It does not allocate.
func (r List) FeatureVersion() uint64 {
	return max(r.Decided, min(r.lowestClaim(), lastInferred))
}

// lowestClaim returns the lowest feature version in the traits of the members that have joined,
// including those that leave.
func (r List) lowestClaim() (lowest uint64) {
	first := true
	for i := range r.Members {
		if m := &r.Members[i]; m.Disk != "" && (first || m.featureVersion() < lowest) {
			lowest, first = m.featureVersion(), false
		}
	}
	return lowest
}

// Lowest returns the lowest feature version that the function gives for a member that has joined.
func (r List) Lowest(version func(id string) uint64) uint64 {
	var versions []uint64
	for _, m := range r.Members {
		if m.Disk != "" {
			versions = append(versions, version(m.ID))
		}
	}
	if len(versions) == 0 {
		return 0
	}
	return slices.Min(versions)
}

// Raise records the decision for a feature version that every member of the list with version asked
// has confirmed. It changes nothing if the list has changed since, because a new member has not
// been asked.
func (r List) Raise(featureVersion, asked uint64) (List, error) {
	if r.Version != asked || featureVersion <= r.FeatureVersion() {
		return r, nil
	}
	r.Decided = featureVersion
	return r.change(slices.Clone(r.Members))
}

// InitialFeatureVersion returns the version that a new cluster decides on, which each initial
// member records before it starts a group. It is 0 if their stored traits have none.
func InitialFeatureVersion(initialMembers []InitialMember) uint64 {
	if version := initialList(initialMembers).lowestClaim(); version > lastInferred {
		return version
	}
	return 0
}
