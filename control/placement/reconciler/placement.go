package reconciler

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"ursula/control/membership"
	"ursula/control/placement"
)

// reconcilePlacement computes the next placement, and stores it if it differs from the current one.
// A group's replica set is changed only after the previous change is complete, that is, when the
// group's voters match the set.
//
// While the members do not all use the same object store, as during a migration, no replica set is
// changed. But the child of a split still gets its first replica set. A child without a replica set
// would block rolling restarts, which wait until every group's voters match the placement.
func (k *Reconciler) reconcilePlacement(ctx context.Context, r records, v placement.View) (progress bool) {
	next, why := r.placement, []placement.Change(nil)
	switch {
	case r.setsUnneeded():
		next = placement.Placement{Version: r.placement.Version + 1}
	case r.list.Replicas() > 0 && r.list.Shared():
		next, why = placement.Plan(v.Input(r.list.Replicas(), true), r.placement)
	case r.placement.Groups != nil:
		next = placement.Extend(v.Input(r.list.Replicas(), false), r.placement)
	}
	if next.Version == r.placement.Version {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	err := k.Members.UpdatePlacement(ctx, func(p placement.Placement) (placement.Placement, error) {
		if p.Version != r.placement.Version {
			return p, nil // another node has changed the placement since this node read it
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

// setsUnneeded reports whether the placement can drop its replica sets. A placement without them
// puts every group on every member. So both of these must hold:
//   - the member list calls for every group on every member, for example because the cluster is
//     small or has no shared object store;
//   - every replica set already contains all members, apart from those that are leaving or have no
//     data directory id yet. Dropping the sets then adds no replica.
func (r records) setsUnneeded() bool {
	return r.placement.Groups != nil && !r.list.Spread() && r.placement.Everywhere(r.list.Settled())
}

// reconcileSplits requests the next split if one is due, because a group is too large or the nodes
// need more groups. The request is recorded in the slot map, which assigns slots to groups. The
// group's leader finds the request there and performs the split.
func (k *Reconciler) reconcileSplits(ctx context.Context, r records, v placement.View) (progress bool) {
	input := v.Input(r.list.Replicas(), r.list.Shared())
	if k.PerNode != nil {
		input.PerNode = k.PerNode()
	}
	split, due := placement.NextSplit(input, r.placement)
	if !due {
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

// maxConcurrentReplicas limits how many replicas are opened or dropped at a time.
const maxConcurrentReplicas = 16

// reconcileReplicas opens the replicas that are assigned to this node. It drops a replica that is
// no longer assigned, once the group has removed this node from its Raft configuration. It changes
// no Raft configuration itself: each group's leader does that.
func (k *Reconciler) reconcileReplicas(ctx context.Context, r records, own []placement.Replica, v placement.View) (progress bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(maxConcurrentReplicas)
	begin := func(group uint32, what string, do func() error) {
		progress = true
		all.Go(func() error {
			if err := do(); err != nil {
				k.Log.Warn("replica is not "+what+" yet; trying again", "group", group, "error", err)
				return err
			}
			k.Log.Info("replica "+what, "group", group)
			return nil
		})
	}
	has := make(map[uint32]bool, len(own))
	for _, o := range own {
		has[o.Group] = true
	}
	wants := r.assigned(k.Self)
	for _, g := range v.Groups {
		switch {
		case !has[g.ID] && wants(g.ID):
			begin(g.ID, "opened", func() error { return k.Groups.OpenReplica(g.ID) })
		case has[g.ID] && !wants(g.ID) && r.released(g, k.Self):
			begin(g.ID, "dropped", func() error { return k.Groups.DropReplica(ctx, g.ID) })
		}
	}
	return all.Wait() == nil && progress
}

// assigned returns a function that reports whether the member should have a replica of a group. The
// answer comes from the placement's replica sets. Without replica sets, a member normally has every
// group.
//
// The exception is a cluster that needs replica sets (List.Spread) but has not stored any yet, for
// example because it has just grown. The member is then assigned no group until the sets are
// stored. This keeps a joining member from opening a replica of every group, when the sets will
// give it only some groups.
func (r records) assigned(id string) func(group uint32) bool {
	if r.placement.Groups != nil {
		return func(group uint32) bool { return slices.Contains(r.placement.Of(group, nil), id) }
	}
	m, known := r.list.Find(id)
	every := known && m.Disk != "" && m.State != membership.Leaving && !r.list.Spread()
	return func(uint32) bool { return every }
}

// released reports whether a member may delete its replica of a group. It may once the group's
// leader reports a committed Raft configuration in which the member is neither voter nor learner.
//
// The result is always false if the placement has no replica sets (every member has every group).
// In such a cluster, only a member that is leaving is removed from groups, and it simply keeps its
// replicas until it exits.
func (r records) released(g placement.Group, id string) bool {
	_, known := r.list.Find(id)
	return known && r.placement.Groups != nil && g.LeaderReported && g.Settled && !slices.Contains(g.Voters, id) && !slices.Contains(g.Learners, id)
}
