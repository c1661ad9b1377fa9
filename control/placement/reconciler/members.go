package reconciler

import (
	"context"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
)

// bootstrap writes the member list that the cluster begins with, if this node leads group 0.
// Any founder may be elected; a newcomer cannot be, for it has no vote.
func (k *Reconciler) bootstrap(ctx context.Context, own []placement.Replica) (progress bool) {
	defer k.finish()
	if k.First.Version == 0 || !leads(own, 0) || !k.bootstrapPlacement(ctx) {
		return false
	}
	return k.update(ctx, "first member list", func(r membership.List) (membership.List, error) {
		if r.Version > 0 {
			return r, nil
		}
		return k.First, nil
	})
}

// bootstrapPlacement writes which groups the founders have, as this one knows it from the beginning. It comes before the
// member list, which says that the cluster has begun.
func (k *Reconciler) bootstrapPlacement(ctx context.Context) (known bool) {
	first := k.Members.Placement()
	if first.Version == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	err := k.Members.UpdatePlacement(ctx, func(p placement.Placement) (placement.Placement, error) {
		if p.Version > 0 {
			return p, nil
		}
		return first, nil
	})
	if err != nil {
		k.Log.Warn("first placement not written; trying again", "error", err)
	}
	return err == nil
}

// updateTraits corrects what the member list says of this node.
func (k *Reconciler) updateTraits(ctx context.Context, r membership.List) (progress bool) {
	m, known := r.Find(k.Self)
	if k.Traits == nil || !known || m.Disk == "" {
		return false
	}
	traits := k.Traits()
	return m.Traits != r.Claim(traits) && k.update(ctx, "settings of node "+k.Self, func(r membership.List) (membership.List, error) {
		return r.Describe(k.Self, traits)
	})
}

// reconcileMembers writes down what the groups have reached. It changes one member a
// round; the next round sees the member list that comes of it.
func (k *Reconciler) reconcileMembers(ctx context.Context, r membership.List, v placement.View) (progress bool) {
	for _, m := range r.Members {
		switch {
		case m.State == membership.Joining && m.Disk != "" && v.FullyJoined(m.ID):
			return k.update(ctx, "node "+m.ID+" is active", func(r membership.List) (membership.List, error) {
				return r.Activate(m.ID, time.Now())
			})
		case m.State == membership.Leaving && v.FullyRemoved(m.ID) && !v.Splitting: // else it may have a group that nobody told of yet
			return k.update(ctx, "node "+m.ID+" has left", func(r membership.List) (membership.List, error) {
				return r.Removed(m, time.Now())
			})
		}
	}
	return false
}

func (k *Reconciler) update(ctx context.Context, what string, change func(membership.List) (membership.List, error)) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	if err := k.Members.Update(ctx, change); err != nil {
		k.Log.Warn("member list not changed; trying again", "change", what, "error", err)
		return false
	}
	k.Log.Info("member list changed", "change", what)
	return true
}
