// Package slot divides the names of a cluster into slots, and the slots into shares.
//
// A slot is the smallest part of a group that can move to another one: all names with one
// hash. A group owns a Share of the slots. Each group that a cluster begins with has as many,
// and a split gives half of a share away. This is part of the data format: the hash and the
// number of slots never change after a cluster is created, or streams would no longer be found.
//
// The package knows neither streams nor groups' numbers, except those of the groups that the
// cluster began with.
package slot

import "github.com/cespare/xxhash/v2"

// aboutSlots is how many slots a cluster has, at least.
const aboutSlots = 1 << 16

// Count is the number of slots of a cluster that began with so many groups: a multiple of
// them, so that each begins with as many.
func Count(groups uint32) uint32 { return (aboutSlots + groups - 1) / groups * groups }

// Of returns the slot of a key in a cluster that began with so many groups.
func Of(key string, groups uint32) uint32 {
	return uint32(xxhash.Sum64String(key) % uint64(Count(groups)))
}

// Home returns the key for Of of metadata entries that belong together. It is none of a
// stream.
func Home(home string) string { return "\x00record/" + home }

// Share is the slots that a group owns: those of one of the first groups, or an equal part of
// them. It is a value. The zero value has no slots.
type Share struct {
	Groups uint32 `json:"groups"` // that the cluster began with
	Root   uint32 `json:"root"`   // the one of them that all slots of the share were of
	Parts  uint32 `json:"parts"`  // number of equal parts that the root's slots are divided into, a power of two; 0: no slots
	Part   uint32 `json:"part"`   // the part that the share is, below Parts
}

// First returns the share of a group that the cluster began with.
func First(groups, group uint32) Share { return Share{Groups: groups, Root: group, Parts: 1} }

// All returns the share of the only group of a cluster.
func All() Share { return First(1, 0) }

// Has reports whether a slot is one of the share.
func (s Share) Has(slot uint32) bool {
	return s.Parts != 0 && slot%s.Groups == s.Root && slot/s.Groups&(s.Parts-1) == s.Part
}

// HasKey reports whether the slot of a key is one of the share.
func (s Share) HasKey(key string) bool { return s.Parts != 0 && s.Has(Of(key, s.Groups)) }

// Empty reports whether the share has no slots.
func (s Share) Empty() bool { return s.Parts == 0 }

// Halve divides a share into two. It returns false for one that has a single slot, or none.
func (s Share) Halve() (kept, given Share, ok bool) {
	if s.Parts == 0 || s.Part+s.Parts >= Count(s.Groups)/s.Groups {
		return s, Share{}, false
	}
	kept, given = s, s
	kept.Parts, given.Parts = 2*s.Parts, 2*s.Parts
	given.Part += s.Parts
	return kept, given, true
}

// Sound reports whether a share that was read from somewhere can be one.
func (s Share) Sound() bool {
	if s.Parts == 0 {
		return s == Share{}
	}
	return s.Groups > 0 && s.Groups <= aboutSlots && s.Root < s.Groups &&
		s.Parts&(s.Parts-1) == 0 && s.Part < s.Parts && s.Part < Count(s.Groups)/s.Groups
}

// Slots is the number of slots.
func (s Share) Slots() int {
	if s.Parts == 0 {
		return 0
	}
	each := Count(s.Groups) / s.Groups // of a group that the cluster began with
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
