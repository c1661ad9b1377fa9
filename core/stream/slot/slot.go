// Package slot divides the names of a cluster into slots, and the slots into shares.
//
// A slot is the set of names with the same hash value, and is the smallest unit that can move
// between groups. A group owns a Share of the slots. The initial groups of a cluster have equal
// shares, and a split moves half of a share to a new group. The hash and the number of slots are
// part of the data format: if they changed after a cluster was created, its streams would no longer
// be found.
//
// The package knows nothing of streams, or of the groups that splits create. A Share names only the
// initial group from which its slots come, not the group that owns them now.
package slot

import "github.com/cespare/xxhash/v2"

// minSlots is the approximate number of slots in a cluster. Count rounds it up to get the exact
// number.
const minSlots = 1 << 16

// Count returns the number of slots in a cluster with the given number of initial groups. It is a
// multiple of groups, so that all start with equal shares.
func Count(groups uint32) uint32 { return (minSlots + groups - 1) / groups * groups }

// Of returns the slot of a key in a cluster with the given number of initial groups.
func Of(key string, groups uint32) uint32 {
	return uint32(xxhash.Sum64String(key) % uint64(Count(groups)))
}

// Home returns the key to pass to Of in order to find the slot of a metadata entry. The argument is
// the entry's "home": a string that related entries share, so that they stay in one group (see
// stream.HomeOf). Home adds a prefix to it, so that the key never equals the key of a stream.
func Home(home string) string { return "\x00record/" + home }

// Share is the set of slots that a group owns: all slots of one initial group, or one of several
// equal parts of them. The zero value has no slots.
type Share struct {
	Groups uint32 `json:"groups"` // number of initial groups
	Root   uint32 `json:"root"`   // the initial group that the slots come from
	// Parts is how many equal parts Root's slots are divided into, a power of two; 0 if empty.
	Parts uint32 `json:"parts"`
	Part  uint32 `json:"part"` // index of this share's part, below Parts
}

// First returns the share of an initial group.
func First(groups, group uint32) Share { return Share{Groups: groups, Root: group, Parts: 1} }

// All returns the share of the only group of a cluster.
func All() Share { return First(1, 0) }

// Has reports whether the share contains a slot.
func (s Share) Has(slot uint32) bool {
	return s.Parts != 0 && slot%s.Groups == s.Root && slot/s.Groups&(s.Parts-1) == s.Part
}

// HasKey reports whether the share contains the slot of a key.
func (s Share) HasKey(key string) bool { return s.Parts != 0 && s.Has(Of(key, s.Groups)) }

// Empty reports whether the share has no slots.
func (s Share) Empty() bool { return s.Parts == 0 }

// Halve divides a set of slots into two halves. ok is false if the set has fewer than two slots.
func (s Share) Halve() (kept, moved Share, ok bool) {
	if s.Parts == 0 || s.Part+s.Parts >= Count(s.Groups)/s.Groups {
		return s, Share{}, false
	}
	kept, moved = s, s
	kept.Parts, moved.Parts = 2*s.Parts, 2*s.Parts
	moved.Part += s.Parts
	return kept, moved, true
}

// Valid reports whether a decoded share is valid.
func (s Share) Valid() bool {
	if s.Parts == 0 {
		return s == Share{}
	}
	return s.Groups > 0 && s.Groups <= minSlots && s.Root < s.Groups &&
		s.Parts&(s.Parts-1) == 0 && s.Part < s.Parts && s.Part < Count(s.Groups)/s.Groups
}

// Slots is the number of slots.
func (s Share) Slots() int {
	if s.Parts == 0 {
		return 0
	}
	each := Count(s.Groups) / s.Groups // slots per initial group
	return int((each - s.Part + s.Parts - 1) / s.Parts)
}

// EachSlot calls visit with the slots of the share, in order.
func (s Share) EachSlot(visit func(slot uint32)) {
	if s.Parts == 0 {
		return
	}
	for slot, end := s.Part*s.Groups+s.Root, Count(s.Groups); slot < end; slot += s.Parts * s.Groups {
		visit(slot)
	}
}
