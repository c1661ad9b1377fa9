package reconciler

import (
	"context"

	"ursula/control/placement"
	"ursula/control/placement/place"
)

// keepSplits has the next group split that is too large, or of which the nodes need more. The group's leader does so
// when it reads the map of slots. During an upgrade, some members could not read what comes of it.
func (k *Reconciler) keepSplits(ctx context.Context, r records, v place.View) (progress bool) {
	split, due := placement.NextSplit(v.ForPlacement(r.list.Replicas(), r.list.Shared()), r.placement)
	if !due || !r.list.Divisible() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	if err := k.Groups.Split(ctx, split.Group, split.All); err != nil {
		k.Log.Warn("group is not split; trying again", "group", split.Group, "error", err)
		return false
	}
	k.Log.Info("group splits", "group", split.Group, "why", split.Why)
	return true
}
