package manifest

import (
	"slices"

	"ursula/core/stream/slot"
)

// Groups split: one gives slots to a new group, which has a greater number than all others. So a slot is
// the group's with the greatest number that claims it, and what lesser ones say of it is old.

// ShareOf returns the slots of a group by what its root or its status says. Both say nothing if a build wrote
// them that knows no splits, or if the group has no checkpoint yet.
func (id *Identity) ShareOf(group uint32, said *slot.Share) slot.Share {
	switch {
	case said != nil:
		return *said
	case int(group) < id.Groups:
		return slot.First(uint32(id.Groups), group)
	}
	return slot.Share{}
}

// Owner returns the group that has a slot. ok is false if no leader has confirmed a group with it.
func (h *Heartbeat) Owner(id *Identity, slot uint32) (group uint32, ok bool) {
	for i, g := range slices.Backward(h.Groups) {
		if g.Term != 0 && id.ShareOf(uint32(i), g.Share).Has(slot) {
			return uint32(i), true
		}
	}
	return 0, false
}

// Lists reports whether the heartbeat tells of a group's root.
func (h *Heartbeat) Lists(group uint32) bool {
	return int(group) < len(h.Groups) && h.Groups[group].Term != 0
}

// replaces reports whether the status of a group may take the place of the one before. If the group has fewer
// slots now, the groups behind it must have the others: their streams would be nowhere.
func (id *Identity) replaces(group uint32, next, before *GroupStatus, behind []GroupStatus) bool {
	now, had := id.ShareOf(group, next.Share), id.ShareOf(group, before.Share)
	if before.Term == 0 || now == had {
		return true
	}
	complete := true
	had.EachSlot(func(slot uint32) {
		complete = complete && (now.Has(slot) || slices.ContainsFunc(behind, func(g GroupStatus) bool {
			return g.Term != 0 && g.Share != nil && g.Share.Has(slot)
		}))
	})
	return complete
}

func (r *Root) divided() bool { return r.Share != nil }

func (p *BackupPart) divided() bool { return p.Root.divided() }

func (h *Heartbeat) divided() bool {
	return slices.ContainsFunc(h.Groups, func(g GroupStatus) bool { return g.Share != nil })
}
