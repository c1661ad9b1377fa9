package restore

import (
	"errors"
	"fmt"

	"ursula/core/routing"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// errSlotsUncovered says that roots do not cover all slots.
var errSlotsUncovered = errors.New("the groups do not have all slots")

// addedGroup is a group that a restore splits off. A root can predate several splits, of which only
// some children have roots. The slots that it is left with may then be several shares, and a group
// can have only one.
type addedGroup struct {
	stream.MovedSlots
	parent uint32
}

// claim returns the share that a group has according to its root.
func (s *source) claim(group uint32) slot.Share {
	if int(group) >= len(s.roots) {
		return slot.Share{}
	}
	return s.id.ShareOf(group, s.roots[group].Share)
}

// divide finds out which slots each group has. The root of one that was split may be older than the
// new group's: then the new one has the slots (manifest.Heartbeat.Owner).
func (s *source) divide() error {
	claims := make([]slot.Share, len(s.roots))
	for g := range claims {
		claims[g] = s.claim(uint32(g))
	}
	return s.divideClaims(claims)
}

// divideClaims gives each slot to the greatest group that claims it, or to an addedGroup of that
// group.
func (s *source) divideClaims(claims []slot.Share) (err error) {
	owners := make([]uint32, slot.Count(uint32(s.id.Groups)))
	for g, claim := range claims {
		claim.EachSlot(func(of uint32) { owners[of] = uint32(g) })
	}
	shares := make([]slot.Share, len(claims))
	s.added = nil
	for g, claim := range claims {
		remaining := remainingShares(claim, uint32(g), owners)
		if len(remaining) == 0 {
			continue
		}
		shares[g] = remaining[0]
		for _, share := range remaining[1:] {
			s.added = append(s.added, addedGroup{stream.MovedSlots{Share: share, Group: uint32(len(shares))}, uint32(g)})
			shares = append(shares, share)
		}
	}
	if s.slots, err = routing.MapOf(uint32(s.id.Groups), shares); err != nil {
		return fmt.Errorf("%w: %w", errSlotsUncovered, err)
	}
	return nil
}

// remainingShares returns the fewest shares that make up what a group still owns of a share.
func remainingShares(share slot.Share, group uint32, owners []uint32) []slot.Share {
	own := 0
	share.EachSlot(func(of uint32) {
		if owners[of] == group {
			own++
		}
	})
	switch own {
	case 0:
		return nil
	case share.Slots():
		return []slot.Share{share}
	}
	kept, moved, _ := share.Halve()
	return append(remainingShares(kept, group, owners), remainingShares(moved, group, owners)...)
}

// movedSlots returns the shares that have moved from an initial group to others. A reader that
// knows of no splits asks the initial groups. For a later group it returns those of its added
// groups, so that it keeps its root until they have theirs.
func (s *source) movedSlots(group uint32) (given []stream.MovedSlots) {
	for g := s.id.Groups; g < s.slots.Groups() && int(group) < s.id.Groups; g++ {
		if share := s.slots.At(uint32(g)).Share; !share.Empty() && share.Root == group {
			given = append(given, stream.MovedSlots{Share: share, Group: uint32(g)})
		}
	}
	for _, added := range s.added {
		if added.parent == group && int(group) >= s.id.Groups {
			given = append(given, added.MovedSlots)
		}
	}
	return given
}
