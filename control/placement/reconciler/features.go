package reconciler

import (
	"context"
	"fmt"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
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
	if k.AwaitAgent && k.agentWait.lasts(time.Now(), supported == own.Supported, l.Count(membership.Draining) > 0) {
		supported = 0
	}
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
	if !decides || recorded <= l.FeatureVersion() {
		return false
	}
	return k.update(ctx, fmt.Sprintf("feature version %d", recorded), func(r membership.List) (membership.List, error) {
		return r.Raise(recorded, l.Version)
	})
}

const (
	// agentSwitch is how long an agent gets to switch to the new program after the last rollout.
	// It needs two polls, which are 5 s apart by default.
	agentSwitch = time.Minute
	// maxAgentWait keeps a member that stays drained from holding up the feature version.
	maxAgentWait = 15 * time.Minute
)

// agentWait times the delay of Options.AwaitAgent.
type agentWait struct {
	began     time.Time // when all members first ran the new program
	disturbed time.Time // when a member was last seen draining or unreachable, or began
}

// lasts reports whether the node's agent may still run its earlier program. It switches only while
// the whole cluster is healthy, so perhaps not before the last rollout has undrained its node.
// upgraded says whether all members report the new program now.
func (w *agentWait) lasts(now time.Time, upgraded, draining bool) bool {
	if w.began.IsZero() {
		if !upgraded {
			return true
		}
		w.began, w.disturbed = now, now
	}
	if draining || !upgraded {
		w.disturbed = now
	}
	return now.Sub(w.disturbed) < agentSwitch && now.Sub(w.began) < maxAgentWait
}
