package deletion

import (
	"context"
	"math/bits"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/stream/slot"
)

// siblings are later groups that come from the same initial group as the checked one, but do not
// descend from it. Reading their roots in each gate check would take work that grows with the
// square of the groups.
//
// Shares alone do not prove that, because a restore from roots of different ages can leave a group
// with another half than a split would. So a sibling's root must also have been whole, and have
// named none of the group's objects.
type siblings struct {
	// full is the checked group's manifest.Root.Full. After its next full checkpoint, all
	// siblings are checked again.
	full   int64
	groups map[uint32]bool
}

// refresh forgets the siblings if the checked group has had a full checkpoint since they were
// found.
func (s *siblings) refresh(own *manifest.Root) {
	if s.groups == nil || s.full != own.Full {
		*s = siblings{own.Full, make(map[uint32]bool)}
	}
}

// mayDescend reports whether a later group's share overlaps the largest one that a group can have
// begun with. A split leaves the parent's Part unchanged, so that is the share with the same Part
// and the fewest Parts.
func mayDescend(theirs, ours slot.Share) bool {
	if ours.Empty() || theirs.Empty() {
		return true
	}
	parts := min(1<<bits.Len32(ours.Part), theirs.Parts)
	return ours.Root == theirs.Root && ours.Part%parts == theirs.Part%parts
}

// noteSibling records whether a root that has just passed keepForDescendant is a sibling's.
func (i *gateCheck) noteSibling(ctx context.Context, root *manifest.Root, ours slot.Share) error {
	last, verified := i.verified[root.Group]
	whole := root.State != nil && verified && last.full == root.Full && len(last.accepted) == 0
	if !whole || mayDescend(i.Identity.ShareOf(root.Group, root.Share), ours) {
		return nil
	}
	shared, err := i.needed(ctx, root, func(object uint64) bool { return coldobject.Of(root.Group, object).Group == i.request.Group })
	i.siblings.groups[root.Group] = err == nil && len(shared) == 0
	return err
}
