package cold

import (
	"slices"
	"strings"
	"sync"
)

// maxUnrecorded limits the notes of an Unrecorded.
const maxUnrecorded = 128

// Unrecorded has the proven damage that a replica could not add to its group's list yet, because
// the group has no leader or the list is full. It lasts only as long as the process. The zero value
// is ready, and it is safe for concurrent use.
type Unrecorded struct {
	mu    sync.Mutex
	notes []DamageNote
}

// Add adds or replaces a note, if it fits.
func (u *Unrecorded) Add(n DamageNote) {
	u.mu.Lock()
	defer u.mu.Unlock()
	n.Version = 0
	if u.notes = slices.DeleteFunc(u.notes, n.sameEntry); n.Fits(len(u.notes), maxUnrecorded) {
		u.notes = append(u.notes, n)
	}
}

// Remove removes a note.
func (u *Unrecorded) Remove(n DamageNote) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.notes = slices.DeleteFunc(u.notes, n.sameEntry)
}

// With returns the unrecorded notes together with the listed ones, sorted by key. It does not
// modify listed.
func (u *Unrecorded) With(listed []DamageNote) []DamageNote {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.notes) == 0 {
		return listed
	}
	all := slices.Concat(listed, u.notes)
	slices.SortStableFunc(all, func(a, b DamageNote) int { return strings.Compare(a.Key, b.Key) })
	return all
}

func (n DamageNote) sameEntry(other DamageNote) bool {
	return n.Key == other.Key && n.Member == other.Member
}

// Listed reports whether a note is on the replicated list, rather than in an Unrecorded.
func (n DamageNote) Listed() bool { return n.Version != 0 }

// Fits reports whether a note may join a set of the given size and limit. Objects that only backups
// need get half of the room, so that they neither displace the others nor stop deletions.
func (n DamageNote) Fits(size, limit int) bool {
	return size < limit/2 || size < limit && !n.BackupOnly
}

// ListIsIncomplete reports whether a group with the given notes may have damage that its list
// lacks. Any deletion could then remove a last good copy.
func ListIsIncomplete(notes []DamageNote) bool {
	return len(notes) >= MaxDamageNotes || slices.ContainsFunc(notes, func(n DamageNote) bool { return !n.Listed() && !n.BackupOnly })
}
