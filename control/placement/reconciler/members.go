package reconciler

import (
	"context"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
)

// bootstrap writes the cluster's first member list (k.First). Only the leader of group 0 does this;
// on other nodes bootstrap does nothing.
//
// Only the initial members know k.First. At this point the leader is always an initial member,
// because no other node can become a voter before a member list exists.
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

// bootstrapPlacement stores the cluster's initial placement. Before this call, that placement
// exists only in the memory of the initial members, each of which computes it. The result is true
// if the placement has been stored, or if the cluster needs none.
//
// Call it before writing the first member list. Once that list exists, the bootstrap counts as
// complete and is not run again, so the placement would never be stored.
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

// updateTraits updates this node's traits (such as its zone and object store) in the member list if
// they are out of date.
func (k *Reconciler) updateTraits(ctx context.Context, r membership.List) (progress bool) {
	m, known := r.Find(k.Self)
	if k.Traits == nil || !known || m.Disk == "" {
		return false
	}
	traits := k.Traits()
	return m.Traits != traits && k.update(ctx, "settings of node "+k.Self, func(r membership.List) (membership.List, error) {
		return r.Describe(k.Self, traits)
	})
}

// reconcileMembers activates a member that has finished joining, or removes one that has finished
// leaving. It changes one member per round, so that the next decision is based on the updated list.
func (k *Reconciler) reconcileMembers(ctx context.Context, r membership.List, v placement.View) (progress bool) {
	for _, m := range r.Members {
		switch {
		case m.State == membership.Joining && m.Disk != "" && v.FullyJoined(m.ID):
			return k.update(ctx, "node "+m.ID+" is active", func(r membership.List) (membership.List, error) {
				return r.Activate(m.ID, time.Now())
			})
		case m.State == membership.Leaving && v.FullyRemoved(m.ID) && !v.Splitting:
			// No split may be in progress: m could be in a child group that no leader reports yet.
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
