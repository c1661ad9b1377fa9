package rollback

import (
	"errors"
	"fmt"

	"ursula/control/membership"
)

// ErrOldCopy says that a data directory has less than it has acknowledged.
var ErrOldCopy = errors.New("the data directory is an older copy of itself")

// LogEnd is where a copy of a group's log ends: the newest term that its data directory
// knows, and the index of the last entry.
type LogEnd struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Acknowledged is what data directories have acknowledged, by directory id and group.
type Acknowledged map[string]map[uint32]LogEnd

// Note takes over an acknowledgement, if it is news.
func (a Acknowledged) Note(directory string, group uint32, end LogEnd) (news bool) {
	groups := a[directory]
	if groups == nil {
		groups = make(map[uint32]LogEnd)
		a[directory] = groups
	}
	if before, known := groups[group]; known && !before.lacks(end) {
		return false
	}
	groups[group] = end
	return true
}

// Keep forgets all directories but those of the members.
func (a Acknowledged) Keep(l membership.List) {
	for directory := range a {
		if !l.HasDisk(directory) {
			delete(a, directory)
		}
	}
}

// Judge returns an error that wraps ErrOldCopy if logs that end at ends, by group, lack
// something that their directory is known to have acknowledged.
func Judge(known map[uint32]LogEnd, ends []LogEnd) error {
	for group, end := range ends {
		if k := known[uint32(group)]; end.lacks(k) {
			return fmt.Errorf("%w: its log of group %d ends at entry %d of term %d, and it has acknowledged entry %d of term %d",
				ErrOldCopy, group, end.Index, end.Term, k.Index, k.Term)
		}
	}
	return nil
}

// lacks reports whether a log that ends here cannot have acknowledged what is known. A
// directory stores a term before it answers in it, and its terms never fall. In a term its
// log only grows, for there is one leader; a later leader may cut it, and then the directory
// knows the later term.
func (e LogEnd) lacks(known LogEnd) bool {
	return e.Term < known.Term || e.Term == known.Term && e.Index < known.Index
}
