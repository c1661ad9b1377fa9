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
