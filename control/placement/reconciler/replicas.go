package reconciler

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"ursula/control/membership"
	"ursula/control/placement/place"
)

// atOnce bounds how many replicas are opened or dropped at a time.
const atOnce = 16

// keepReplicas opens the replicas that this node is to have, and drops those that their groups
// do without. The groups' leaders do the rest.
func (k *Reconciler) keepReplicas(ctx context.Context, r records, own []place.Replica, v place.View) (progress bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*k.Timeout)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(atOnce)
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
	wants := r.share(k.Self)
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

// share returns of which groups a member is to have a replica. One that joins a cluster whose groups are about to
// be on some of the members waits for its share.
func (r records) share(id string) func(group uint32) bool {
	if r.placement.Groups != nil {
		return func(group uint32) bool { return slices.Contains(r.placement.Of(group, nil), id) }
	}
	m, known := r.list.Find(id)
	every := known && m.Disk != "" && m.State != membership.Leaving && !r.list.Spread()
	return func(uint32) bool { return every }
}

// released says that the leader of a group does without a member's replica. Without a placement nobody gives one
// up: a member that leaves ends with all it has.
func (r records) released(g place.Group, id string) bool {
	_, known := r.list.Find(id)
	return known && r.placement.Groups != nil && g.Answers && g.Settled && !slices.Contains(g.Voters, id) && !slices.Contains(g.Learners, id)
}
