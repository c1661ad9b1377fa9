package cold

import (
	"cmp"
	"slices"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
)

// backupPin is what a group's leader knows about the objects that one backup needs.
type backupPin struct {
	note BackupNote // the last one seen
	// ordinal counts from 1 the backups that were requested during this leader's claim. It is 0 for
	// any other backup, whose part may be of any age.
	ordinal int
	// stored is the bound of the part that the gate had found when the note appeared, or 0. A
	// backup that only the store has gets its first note from its deletion.
	stored uint64

	keys     *deletion.ObjectSet // nil until the backup has been read
	readAt   time.Time           // earliest time of the next attempt to read it
	failures int                 // attempts that have failed
	err      error               // why the last attempt failed

	expires time.Time // the end of the grace period of a deleted backup; zero while it has a note
	kept    int       // number of objects in backupPins.kept that are assigned to this pin
	changed bool      // those objects must be checked again
}

// mayNeed reports whether the backup may need an unreferenced object. requested is
// unneededObject.requested. The answer depends on what is known:
//   - While the group's part (manifest.BackupPart) is not written, the group deletes nothing.
//   - Once this leader has read the backup, it knows exactly which objects are needed.
//   - Until then, the backup may need any object up to the bound in its note, unless the root had
//     dropped the object before the backup was requested. Without that exception, a series of
//     backups that are each deleted unread would keep an object forever.
func (pin *backupPin) mayNeed(id coldobject.ID, requested int) bool {
	switch to := pin.note.To; {
	case to == 0 && !pin.deleted():
		return true
	case to != 0 && id.Object > to:
		return false
	case pin.keys != nil:
		return pin.keys.Has(id)
	}
	return pin.ordinal <= requested
}

func (pin *backupPin) deleted() bool { return !pin.expires.IsZero() }

// unread reports whether the backup can be read, and has not been.
func (pin *backupPin) unread() bool {
	return pin.keys == nil && pin.note.To != 0 && !pin.note.Gone && !pin.deleted()
}

// doubt ranks the reasons for which a pin keeps objects.
type doubt int

const (
	justified doubt = iota // the backup needs the objects, or needed them until its recent deletion
	pending                // a read of the backup will tell
	stuck                  // the backup is unfinished, unreadable or half deleted
	// lapsing means that the backup was deleted unread, and is in its grace period. It ranks last,
	// so that it does not hide a backup that would keep the objects beyond that period.
	lapsing
)

func (pin *backupPin) doubt() doubt {
	switch {
	case pin.deleted() && pin.keys == nil:
		return lapsing
	case pin.deleted() || pin.keys != nil && !pin.note.Gone:
		return justified
	case pin.unread() && pin.err == nil:
		return pending
	}
	return stuck
}

// excuses reports whether the objects that a pin keeps are not overdue.
func (pin *backupPin) excuses() bool { return pin.doubt() == justified || pin.doubt() == lapsing }

// backupPins knows which cold objects a group's named backups may need. The group must not delete
// these objects, even if its state no longer references them.
//
// The pin of a deleted backup lasts for a grace period, because a copy or a restore may still be
// reading the backup. The next leader needs no record of that pin, since it begins the grace
// periods of all objects anew.
type backupPins struct {
	grace     time.Duration
	all       []*backupPin
	requested int // the highest backupPin.ordinal so far

	// kept holds the garbage that backups keep, which can be most of a store. Each object is
	// assigned to one pin, and is not checked again until that pin changes.
	kept    map[string]keptObject // by key
	changed bool                  // some pin has changed, or is new
}

type keptObject struct {
	pin       *backupPin
	requested int // see unneededObject
}

// newBackupPins returns the pins of a leader that finds the given notes when it claims the root.
func newBackupPins(notes []BackupNote, grace time.Duration, now time.Time) *backupPins {
	p := &backupPins{grace: grace, kept: make(map[string]keptObject)}
	for _, n := range notes {
		pin := &backupPin{}
		p.all = append(p.all, pin)
		p.setNote(pin, n, now)
	}
	return p
}

// pinned returns the pins of the group's current backups. The root must be claimed.
func (r *replica) pinned() *backupPins {
	pins, now := r.published.pins, time.Now()
	pins.update(r.Backups(), r.gate.Findings().Backups, now)
	pins.expire(now, r.scrub.freesDeletedBackups())
	return pins
}

// update adopts the group's notes, and begins the grace period of each backup that has none any
// more. stored is deletion.Findings.Backups.
func (p *backupPins) update(notes []BackupNote, stored map[manifest.BackupID]deletion.Backup, now time.Time) {
	former := make(map[manifest.BackupID]*backupPin, len(notes))
	for _, pin := range p.all {
		if !pin.deleted() {
			former[pin.note.BackupID] = pin
		}
	}
	current := make(map[*backupPin]bool, len(notes))
	for _, n := range notes {
		pin := former[n.BackupID]
		if pin == nil {
			pin = p.add(n, stored[n.BackupID].To)
			former[n.BackupID] = pin
		}
		p.setNote(pin, n, now)
		current[pin] = true
	}
	for _, pin := range p.all {
		if !current[pin] && !pin.deleted() {
			p.beginGrace(pin, now)
		}
	}
}

// add returns a new pin for a note that has appeared during the claim.
func (p *backupPins) add(n BackupNote, stored uint64) *backupPin {
	pin := &backupPin{stored: stored}
	if n.Term == 0 && n.To == 0 && stored == 0 { // no leader has begun to write the part
		p.requested++
		pin.ordinal = p.requested
	}
	p.all = append(p.all, pin)
	return pin
}

// setNote records a pin's current note.
//
// A former leader that runs release 0.2 may still overwrite a written part with an earlier root,
// whose objects a read before that would miss. So the read waits for a grace period, unless no
// former leader can have been writing the part.
func (p *backupPins) setNote(pin *backupPin, n BackupNote, now time.Time) {
	if n.To != pin.note.To {
		pin.keys, pin.readAt = nil, now
		if pin.ordinal == 0 && !deletion.IsSaved(n.BackupID) {
			pin.readAt = now.Add(p.grace)
		}
	}
	if n.To != pin.note.To || n.Gone != pin.note.Gone {
		p.touch(pin)
	}
	pin.note = n
}

// beginGrace begins the grace period of a deleted backup. There is none if it never had a part.
func (p *backupPins) beginGrace(pin *backupPin, now time.Time) {
	pin.note.To, pin.expires = cmp.Or(pin.note.To, pin.stored), now
	if pin.note.To != 0 || pin.note.Term != 0 {
		pin.expires = now.Add(p.grace)
	}
	p.touch(pin)
}

// expire drops the pins of the deleted backups whose grace periods have ended, or of all.
func (p *backupPins) expire(now time.Time, all bool) {
	var left []*backupPin
	for _, pin := range p.all {
		if pin.deleted() && (all || !now.Before(pin.expires)) {
			p.touch(pin)
		} else {
			left = append(left, pin)
		}
	}
	p.all = left
}

// nextCheck returns when kept objects must be checked again, or the zero time.
func (p *backupPins) nextCheck(now time.Time) (next time.Time) {
	if p.changed {
		return now
	}
	for _, pin := range p.all {
		if pin.kept > 0 {
			next = earlier(next, pin.expires)
		}
	}
	return next
}

// touch records that a pin has changed. The objects that are kept in doubt are checked again too,
// because that pin may now justify them.
func (p *backupPins) touch(changed *backupPin) {
	for _, pin := range p.all {
		if pin.kept > 0 && (pin == changed || !pin.excuses()) {
			pin.changed, p.changed = true, true
		}
	}
}

// takeChanged removes from p.kept the objects that must be checked again, and returns them.
func (p *backupPins) takeChanged() map[string]keptObject {
	if !p.changed {
		return nil
	}
	taken := make(map[string]keptObject)
	for key, object := range p.kept {
		if object.pin.changed {
			taken[key] = object
			p.forget(key)
		}
	}
	for _, pin := range p.all {
		pin.changed = false
	}
	p.changed = false
	return taken
}

// keeperOf returns the pin with the least doubt that may need an object, or nil.
func (p *backupPins) keeperOf(key string, requested int) (keeper *backupPin) {
	id, _ := coldobject.ParseAnyKey(key)
	for _, pin := range p.all {
		if (keeper == nil || pin.doubt() < keeper.doubt()) && pin.mayNeed(id, requested) {
			keeper = pin
		}
	}
	return keeper
}

// keep sets an object aside if a backup may need it, and reports whether it did.
func (p *backupPins) keep(key string, requested int) bool {
	pin := p.keeperOf(key, requested)
	if pin != nil {
		p.kept[key] = keptObject{pin, requested}
		pin.kept++
	}
	return pin != nil
}

// keptSinceClaim returns the number of objects that are kept for backups from before this leader's
// claim, which were deleted before it could read them. Each election can add such a grace period.
func (p *backupPins) keptSinceClaim() (objects int) {
	for _, pin := range p.all {
		if pin.ordinal == 0 && pin.deleted() && pin.keys == nil {
			objects += pin.kept
		}
	}
	return objects
}

func (p *backupPins) keeps(key string) bool { return p.kept[key].pin != nil }

func (p *backupPins) forget(key string) {
	if pin := p.kept[key].pin; pin != nil {
		pin.kept--
		delete(p.kept, key)
	}
}

// namesFor returns the names of the backups that may need one of the given objects, including those
// in their grace periods.
func (p *backupPins) namesFor(keys []string) (names []string) {
	for _, pin := range p.all {
		needed := func(key string) bool {
			id, _ := coldobject.ParseAnyKey(key)
			object, kept := p.kept[key]
			if !kept {
				object.requested = p.requested
			}
			return pin.mayNeed(id, object.requested)
		}
		if slices.ContainsFunc(keys, needed) {
			names = append(names, pin.note.Name)
		}
	}
	return names
}
