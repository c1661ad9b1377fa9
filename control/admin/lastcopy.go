package admin

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/cold/audit"
)

// acceptLossQuery is the query parameter with which a request consents to the removal of a last good copy.
const acceptLossQuery = "accept_loss"

func acceptsLoss(r *http.Request) bool { return r.URL.Query().Get(acceptLossQuery) == "true" }

// AcceptingLoss returns a client whose requests may remove the last good copy of damaged data, if accept is true.
func (c *Client) AcceptingLoss(accept bool) *Client {
	accepting := *c
	accepting.acceptLoss = accept
	return &accepting
}

// damageTimeout limits the reading of the list of damage for a change of members.
const damageTimeout = 5 * time.Second

// checkLastCopy refuses to let a member go that may have the only good copy of an object. A member that does not answer
// can give its copies to nobody, so it may always go. So may any while a group has no leader, which the change may cure.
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
	notes, err := h.Damage(ctx)
	if err != nil {
		h.Log.Warn("cannot read all of the list of damage before a member goes", "member", id, "error", err)
	}
	lacking := make(map[string][]string) // by key, the members without a good copy
	for _, n := range notes {
		lacking[n.Key] = append(lacking[n.Key], n.Member)
	}
	for _, key := range slices.Sorted(maps.Keys(lacking)) {
		hasCopy := func(m placement.MemberStatus) bool {
			return m.ID != id && m.Reachable && m.State != membership.Leaving && m.Cold.Complete() && !slices.Contains(lacking[key], m.ID)
		}
		if !slices.Contains(lacking[key], id) && !slices.ContainsFunc(members, hasCopy) {
			return audit.LastCopy("no running member but node %s is known to have a good copy of %s", id, key)
		}
	}
	return nil
}
