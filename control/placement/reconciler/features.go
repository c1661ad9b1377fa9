package reconciler

import (
	"context"
	"fmt"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/base/feature"
)

// Directory is this node's data directory.
type Directory interface {
	// FeatureVersion returns the recorded version, or 0. It does not block.
	FeatureVersion() uint64
	// RecordFeatureVersion durably records a feature version in the directory. From then on,
	// releases that do not support that version refuse to open it.
	RecordFeatureVersion(version uint64) error
}

// features returns the feature versions that this process reports.
func (k *Reconciler) features() placement.Features {
	if k.Directory == nil || k.Traits == nil {
		return placement.Features{}
	}
	return placement.Features{Supported: k.Traits().FeatureVersion, Recorded: k.Directory.FeatureVersion()}
}

// raiseFeatureVersion takes the next step towards a higher feature version, which lets the cluster
// use newer formats. The upgrade has two phases:
//   - First, once all members' running processes support a version, each member records it in its
//     data directory. From then on, that member cannot be rolled back to a release without that
//     version.
//   - Then, once all members have recorded the version, the leader of group 0 raises the cluster's
//     version in the member list. The decides argument is true if this node is that leader.
//
// A member without a report counts as supporting only version 0, so an unreachable member holds up
// the upgrade.
func (k *Reconciler) raiseFeatureVersion(ctx context.Context, l membership.List, reports map[string]placement.Report, decides bool) (progress bool) {
	own := k.features()
	supported := l.Lowest(func(id string) uint64 { return reports[id].Features.Supported })
	// Record the higher of two versions: the one that all members support, and the one that the
	// cluster has already switched to (l.Decided). l.Decided matters if this node's data directory
	// was restored from an old copy, which may record an older version than the cluster uses.
	if due := min(max(supported, l.Decided), own.Supported); due > own.Recorded {
		err := k.Directory.RecordFeatureVersion(due)
		if err != nil {
			k.Log.Warn("feature version not recorded; trying again", "feature_version", due, "error", err)
		}
		return err == nil
	}
	recorded := l.Lowest(func(id string) uint64 { return reports[id].Features.Recorded })
	// This node runs only because all members have recorded feature.Oldest. Until the member list
	// says so, a member that restarts waits for all others.
	recorded = max(recorded, min(own.Recorded, feature.Oldest))
	if !decides || recorded <= l.FeatureVersion() {
		return false
	}
	return k.update(ctx, fmt.Sprintf("feature version %d", recorded), func(r membership.List) (membership.List, error) {
		return r.Raise(recorded, l.Version)
	})
}
