package membership

import (
	"fmt"
	"strings"

	"ursula/core/base/feature"
)

// UpgradeAdvice tells an operator how a cluster below feature.Oldest is upgraded.
const UpgradeAdvice = "upgrade the cluster to release 0.10 first, or stop all servers and start them with this release; " +
	"see docs/operate/upgrading.md"

// goneAdvice is for a member that waits only for silent ones.
const goneAdvice = "if a member is gone for good, return to the earlier release and remove it, or recover the cluster; " +
	"see docs/operate/upgrading.md"

// UpgradePhase is how far a node has got with feature.Oldest. It is "" on a node of release 0.10 or
// earlier, which does not tell whether it could still be rolled back.
type UpgradePhase string

// The phases of an upgrade.
const (
	Supported UpgradePhase = "supported" // the directory records a lower version
	Recorded  UpgradePhase = "recorded"  // releases without the version refuse the directory
)

// DecideUpgrade chooses the next action of a member that is about to open its groups: Wait, Record
// or Proceed. answers has the hellos of self.JoinedPeers, as far as they have answered.
//
// This build uses the features of feature.Oldest without asking the other members. So a member of
// an older cluster proceeds only after two phases, which each need all members, because a group can
// have a quorum on any of them:
//   - once all run this release or a later one, each records it in its data directory;
//   - once all have recorded the version, none can be rolled back, and each proceeds.
func DecideUpgrade(self Hello, answers map[string]Hello) Decision {
	if self.Upgrade != Recorded && self.List == nil && len(self.InitialMembers) == 0 && len(self.others()) == 0 {
		// The first member of a cluster that has grown may still list only itself.
		return waiting("this node has no member list, so it cannot tell whether all members run this release: " +
			"list them in --peers, or start it once with its earlier release")
	}
	var silent, outdated, unrecorded []string
	if !self.upgraded() {
		for _, p := range self.JoinedPeers() {
			switch a, answered := answers[p.ID]; {
			case !answered || p.Disk != "" && a.Disk != p.Disk:
				silent = append(silent, p.ID)
			case a.Upgrade == "":
				outdated = append(outdated, p.ID)
			case a.Upgrade != Recorded:
				unrecorded = append(unrecorded, p.ID)
			}
		}
	}
	switch {
	case len(silent)+len(outdated) > 0:
		advice := UpgradeAdvice
		if len(outdated) == 0 {
			advice = goneAdvice
		}
		return waiting("the cluster has not reached feature version %d, so all members must run this release (%s): %s",
			feature.Oldest, awaited(silent, outdated), advice)
	case self.Upgrade != Recorded:
		return Decision{Do: Record, Reason: fmt.Sprintf("recording feature version %d", feature.Oldest)}
	case len(unrecorded) > 0:
		return waiting("waiting for %s to record feature version %d", nodes(unrecorded), feature.Oldest)
	}
	return Decision{Do: Proceed}
}

// upgraded reports whether the node knows that all members have recorded feature.Oldest.
func (h Hello) upgraded() bool {
	switch {
	case h.List != nil:
		return h.List.Decided >= feature.Oldest
	case len(h.InitialMembers) > 0:
		return InitialFeatureVersion(h.InitialMembers) >= feature.Oldest
	}
	return h.Upgrade == Recorded // the cached member list was deleted
}

// JoinedPeers returns the other members that may have a replica, including those that leave. If the
// node knows no members, these are its configured peers, whose Disk is "".
func (h Hello) JoinedPeers() (peers []Member) {
	known := initialList(h.InitialMembers)
	if h.List != nil {
		known = *h.List
	}
	if len(known.Members) == 0 {
		for _, p := range h.others() {
			peers = append(peers, Member{ID: p.ID, Address: p.Address})
		}
	}
	for _, m := range known.Members {
		if m.ID != h.Node && m.Disk != "" {
			peers = append(peers, m)
		}
	}
	return peers
}

// outdatedPeers returns the peers that have answered, and do not support feature.Oldest.
func outdatedPeers(self Hello, answers map[string]Hello) (ids []string) {
	for _, p := range self.others() {
		if a, answered := answers[p.ID]; answered && a.FeatureVersion < feature.Oldest {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

func awaited(silent, outdated []string) string {
	var parts []string
	if len(outdated) > 0 {
		parts = append(parts, "an earlier release runs on "+nodes(outdated))
	}
	if len(silent) > 0 {
		parts = append(parts, "no answer from "+nodes(silent))
	}
	return strings.Join(parts, "; ")
}

func nodes(ids []string) string {
	if len(ids) == 1 {
		return "node " + ids[0]
	}
	return "nodes " + strings.Join(ids, ", ")
}
