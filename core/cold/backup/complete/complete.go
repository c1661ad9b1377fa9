// Package complete decides whether a backup is good: see Judge. It goes by the
// parts alone, so it needs no cluster. It does not know whether the store has the objects that the
// parts name.
package complete

import (
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// ErrLacksPart says that a backup is incomplete: it is being written or deleted, or has lost a
// part.
var ErrLacksPart = errors.New("it lacks the part of a group, and cannot be restored in full")

// PartError is ErrLacksPart for a known group.
type PartError struct{ Group uint32 }

func (e *PartError) Error() string { return fmt.Sprintf("%v: group %d", ErrLacksPart, e.Group) }

// Unwrap returns ErrLacksPart.
func (e *PartError) Unwrap() error { return ErrLacksPart }

// Check returns an error that wraps ErrLacksPart unless the parts are those of a complete backup of
// the store. Such a backup covers all slots, and has a part for each group that its request
// reached: the initial groups, and the children that the state in each part names. Slots alone
// prove too little, because group 0 keeps the buckets after it has given all of its slots away.
//
// Two kinds of groups write no part: one that was split off after its parent wrote a part, and a
// child that had no slots when the cluster was restored.
func Check(id manifest.StoreIdentity, parts []*manifest.BackupPart) error {
	if groups := Lacking(id, parts); len(groups) > 0 {
		return &PartError{groups[0]}
	}
	if s := uncoveredSlot(id, parts); s >= 0 {
		return fmt.Errorf("%w: no part has slot %d", ErrLacksPart, s)
	}
	return nil
}

// uncoveredSlot returns the first slot that no part has, or -1.
func uncoveredSlot(id manifest.StoreIdentity, parts []*manifest.BackupPart) int {
	covered := make([]bool, slot.Count(uint32(id.Groups)))
	for _, part := range parts {
		id.ShareOf(part.Root.Group, part.Root.Share).EachSlot(func(s uint32) { covered[s] = true })
	}
	return slices.Index(covered, false)
}

// Lacking returns the groups that are known to need a part and have none, in ascending order.
func Lacking(id manifest.StoreIdentity, parts []*manifest.BackupPart) []uint32 {
	var required []uint32
	for group := range uint32(id.Groups) {
		required = append(required, group)
	}
	present := make(map[uint32]bool)
	for _, part := range parts {
		present[part.Root.Group] = true
		for _, child := range Children(&part.Root) {
			required = append(required, child.Group)
		}
	}
	slices.Sort(required)
	return slices.DeleteFunc(slices.Compact(required), func(group uint32) bool { return present[group] })
}

// Children returns the groups to which a root's group has given slots. It returns none for a state
// that cannot be decoded, which the code that loads the state reports.
func Children(r *manifest.Root) []stream.MovedSlots {
	state, err := stream.NewRebuild(nil, r.State, nil)
	if err != nil {
		return nil
	}
	return state.Machine(nil).MovedSlots()
}
