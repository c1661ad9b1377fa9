package reconciler

import (
	"context"

	"ursula/control/placement"
	"ursula/control/placement/place"
)

// keepPlacement replaces the placement by the next one, if there is one. The groups have to reach each
// before there is another for them. While members move their cold objects from one store to another it stays.
func (k *Reconciler) keepPlacement(ctx context.Context, r records, v place.View) (progress bool) {
	next, why := r.placement, []placement.Change(nil)
	switch {
	case r.needless():
		next = placement.Placement{Version: r.placement.Version + 1}
	case r.list.Replicas() > 0 && r.list.Shared():
		next, why = placement.Plan(v.ForPlacement(r.list.Replicas(), true), r.placement)
	}
	if next.Version == r.placement.Version {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	err := k.Members.UpdatePlacement(ctx, func(p placement.Placement) (placement.Placement, error) {
		if p.Version != r.placement.Version {
			return p, nil // another node was faster
		}
		return next, nil
	})
	if err != nil {
		k.Log.Warn("placement not changed; trying again", "error", err)
		return false
	}
	k.Log.Info("placement changed", "version", next.Version, "changes", len(why))
	for _, c := range why {
		k.Log.Debug("placement changed", "version", next.Version, "change", c.String())
	}
	return true
}

// needless says that the placement has lists, and that the cluster needs none: every member has every group, as
// in a cluster that is small or shares no store.
func (r records) needless() bool {
	return r.placement.Groups != nil && !r.list.Spread() && r.placement.Everywhere(r.list.Settled())
}
