package slot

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
	for slot := s.Part*s.Groups + s.Root; slot < Count(s.Groups); slot += s.Parts * s.Groups {
		visit(slot)
	}
}
