package restore

import (
	"errors"
	"fmt"

	"ursula/core/cold/manifest"
	"ursula/core/routing"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// errApart says that roots are not those of all slots.
var errApart = errors.New("the groups do not have all slots")

// divide finds out which slots each group has. The root of one that was split may be older than the new group's: then the new
// one has the slots (manifest.Heartbeat.Owner).
func (s *source) divide() error {
	claims := make([]slot.Share, len(s.roots))
	for g, root := range s.roots {
		claims[g] = s.id.ShareOf(uint32(g), root.Share)
	}
	return s.divideClaims(claims)
}

// divideClaims gives each slot to the greatest group that claims it.
func (s *source) divideClaims(claims []slot.Share) (err error) {
	owners := make([]uint32, slot.Count(uint32(s.id.Groups)))
	for g, claim := range claims {
		claim.EachSlot(func(of uint32) { owners[of] = uint32(g) })
	}
	shares := make([]slot.Share, len(claims))
	for g, claim := range claims {
		shares[g] = left(claim, uint32(g), owners)
	}
	if s.slots, err = routing.MapOf(uint32(s.id.Groups), shares); err != nil {
		return fmt.Errorf("%w: %w", errApart, err)
	}
	return nil
}

// left returns what a group has left of a share. Others got halves of it, or everything.
func left(share slot.Share, group uint32, owners []uint32) slot.Share {
	for ok := true; ok; share, _, ok = share.Halve() {
		own := 0
		share.EachSlot(func(of uint32) {
			if owners[of] == group {
				own++
			}
		})
		switch own {
		case share.Slots():
			return share
		case 0:
			return slot.Share{}
		}
	}
	return slot.Share{}
}

// given returns the shares that one of the first groups had in the beginning and others have now. A reader that knows no splits
// asks the first groups.
func (s *source) given(group uint32) (given []stream.Given) {
	for g := s.id.Groups; g < s.slots.Groups() && int(group) < s.id.Groups; g++ {
		if share := s.slots.At(uint32(g)).Share; !share.Empty() && share.Root == group {
			given = append(given, stream.Given{Share: share, Group: uint32(g)})
		}
	}
	return given
}

// rootsOf returns the roots that parts of a backup have, by group. A group without a part had no slots then.
func (s *source) rootsOf(parts []*manifest.BackupPart) []*manifest.Root {
	roots := make([]*manifest.Root, s.found)
	for _, part := range parts {
		roots = append(roots, make([]*manifest.Root, max(0, int(part.Root.Group)+1-len(roots)))...)
		roots[part.Root.Group] = &part.Root
	}
	for g, root := range roots {
		if root == nil {
			roots[g] = &manifest.Root{Group: uint32(g), Share: new(slot.Share)}
		}
	}
	return roots
}
