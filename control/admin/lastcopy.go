package admin

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/cold"
	"ursula/core/cold/audit"
)

// acceptLossQuery is the query parameter with which a request consents to the removal of a last
// good copy.
const acceptLossQuery = "accept_loss"

func acceptsLoss(r *http.Request) bool { return r.URL.Query().Get(acceptLossQuery) == "true" }

// AcceptingLoss returns a client whose requests may remove the last good copy of damaged data, if
// accept is true.
func (c *Client) AcceptingLoss(accept bool) *Client {
	accepting := *c
	accepting.acceptLoss = accept
	return &accepting
}

// damageTimeout limits the reading of the list of damage for a change of members.
const damageTimeout = 5 * time.Second

// checkLastCopy refuses to let a member go that may have the only good copy of an object. A member
// that does not answer can give its copies to nobody, so it may always go. So may any while a group
// has no leader, which the change may cure.
func (h *handler) checkLastCopy(r *http.Request, id string) error {
	if h.Damage == nil || acceptsLoss(r) {
		return nil
	}
	members := h.cluster.Status().Members
	if !slices.ContainsFunc(members, func(m placement.MemberStatus) bool {
		return m.ID == id && m.Reachable && m.Cold.Store == "" && m.State != membership.Leaving
	}) {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), damageTimeout)
	defer cancel()
	var wrongSize []cold.DamageNote
	var sizes sync.WaitGroup
	sizes.Go(func() { wrongSize = h.wrongSizes(ctx) })
	notes, err := h.Damage(ctx)
	sizes.Wait()
	if err != nil {
		h.Log.Warn("cannot read all of the list of damage before a member goes", "member", id, "error", err)
	}
	lacking := make(map[string][]string) // by key, the members without a good copy
	absent := make(map[string]bool)      // the keys of which this member has no copy at all
	for _, n := range append(notes, wrongSize...) {
		if n.Member == id {
			absent[n.Key] = n.Missing()
		}
		lacking[n.Key] = append(lacking[n.Key], n.Member)
	}
	for _, key := range slices.Sorted(maps.Keys(lacking)) {
		hasCopy := func(m placement.MemberStatus) bool {
			return m.ID != id && m.Reachable && m.State != membership.Leaving && m.Cold.Complete() && !slices.Contains(lacking[key], m.ID)
		}
		switch {
		case absent[key] || slices.ContainsFunc(members, hasCopy):
		case slices.Contains(lacking[key], id):
			return audit.LastCopy("no running member is known to have a good copy of %s, and node %s may have the only good copy of some of its blocks", key, id)
		default:
			return audit.LastCopy("no running member but node %s is known to have a good copy of %s", id, key)
		}
	}
	return nil
}

// wrongSizes returns a note for each copy that is missing or has a wrong size, and was not healed
// at once. The list may not have it yet.
func (h *handler) wrongSizes(ctx context.Context) (notes []cold.DamageNote) {
	if h.CheckSizes == nil {
		return nil
	}
	members, err := h.CheckSizes(ctx)
	if err != nil {
		h.Log.Warn("cannot compare the sizes of the members' copies before a member goes", "error", err)
	}
	for _, m := range members {
		for _, key := range m.Unhealed {
			notes = append(notes, cold.DamageNote{Key: key, Anywhere: true, Member: m.Node})
		}
		for _, key := range m.Missing {
			notes = append(notes, cold.DamageNote{Key: key, Member: m.Node})
		}
	}
	return notes
}
