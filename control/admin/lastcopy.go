package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/control/membership"
	"ursula/control/placement"
	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/repair"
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

// changeUnlessLastCopy is change for a change by which a member goes.
func (h *handler) changeUnlessLastCopy(
	w http.ResponseWriter, r *http.Request, id string, change func(membership.List, time.Time) (membership.List, error),
) error {
	refusal := h.checkLastCopy(r, id)
	if refusal == nil {
		return h.change(w, r, change)
	}
	// A change that is invalid anyway must not make its caller wait, or accept a loss.
	var invalid error
	_ = h.cluster.Update(r.Context(), func(list membership.List) (membership.List, error) {
		_, invalid = change(list, time.Now())
		return list, refusal
	})
	return cmp.Or(invalid, refusal)
}

// checkLastCopy refuses to let a member go that may have the only good copy of an object. A member
// that does not answer can give its copies to nobody, so it may always go. A group without a
// leader, which the change may cure, only hides its part of the list of damage.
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
	sums, err := h.verifyCopies(r.Context(), id, members)
	if err != nil {
		return err
	}
	if sums.unneeded || len(sums.verified) > 0 {
		err = h.checkOtherCopies(r.Context(), id, members, sums)
	} else {
		err = audit.LastCopy("no member but node %s is known to have good copies (%s)", id, strings.Join(sums.failed, "; "))
	}
	if err != nil && len(sums.pending) > 0 {
		h.runs.expireIn(id, runLife)
		return fmt.Errorf("%w (%s), so the request must be repeated", errCheckingCopies, strings.Join(sums.pending, "; "))
	}
	if err != nil {
		h.runs.expireIn(id, 0) // the next request may follow a repair
	}
	return err
}

// checkOtherCopies returns an error if a copy is known to be bad on all verified members, unless
// the member that goes has none either.
func (h *handler) checkOtherCopies(ctx context.Context, id string, members []placement.MemberStatus, sums checksums) error {
	ctx, cancel := context.WithTimeout(ctx, damageTimeout)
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
	for _, n := range slices.Concat(sums.bad, notes, wrongSize) {
		if n.Member == id {
			absent[n.Key] = n.Missing()
		}
		lacking[n.Key] = append(lacking[n.Key], n.Member)
	}
	for _, key := range slices.Sorted(maps.Keys(lacking)) {
		hasCopy := func(m placement.MemberStatus) bool {
			return m.ID != id && m.Reachable && m.State != membership.Leaving && m.Cold.Complete() &&
				sums.vouchesFor(m.ID) && !slices.Contains(lacking[key], m.ID)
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
	if h.CheckCopies == nil {
		return nil
	}
	members, err := h.CheckCopies(ctx, repair.Check{})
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
