package cold

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
)

const (
	// overduePatience is how long a group must have had overdue objects before a warning names the
	// cause. Each object is overdue for a moment, between its grace period and its deletion.
	overduePatience = 10 * time.Minute
	// maxRestartDelay is how long elections may prolong the grace period before objects count as
	// overdue. The deadline for erasure has more than that to spare (see reservedDays).
	maxRestartDelay = oneDay
	// maxBlockage is how long compaction may fail to rewrite an object before the object counts as
	// overdue. The deadline for erasure has that to spare too.
	maxBlockage = oneDay
)

// overdue counts a group's objects that are kept beyond their grace periods, although no backup is
// known to need them.
type overdue struct {
	objects int
	pinned  int    // those of them that a pin keeps
	cause   string // of the first objects counted
}

func (o *overdue) add(objects int, cause string) {
	if objects > 0 {
		o.objects, o.cause = o.objects+objects, cmp.Or(o.cause, cause)
	}
}

// overdueState is what a leader remembers in order to report overdue objects. The zero value is
// that of a replica that does not lead.
type overdueState struct {
	published time.Time // when the last checkpoint succeeded, or else the leadership began
	since     time.Time // since when there have been overdue objects; zero if there are none
	warned    bool
}

// deletionWarning says why a group's objects are overdue.
type deletionWarning struct {
	text string
	from time.Time // when the warning becomes valid
}

// OverdueCause returns why the objects in FlushStats.Overdue are not deleted, for the group that
// has had such objects longest. It returns "" until that has lasted for ten minutes. It never
// blocks.
func (f *Flusher) OverdueCause() string {
	if w := f.sweeper.warning.Load(); w != nil && !time.Now().Before(w.from) {
		return w.text
	}
	return ""
}

// measure counts the overdue objects, up to maxGarbage for each group. It returns how many of them
// are merely deferred, for example until a read or a gate check ends.
func (s *sweeper) measure() (deferred int) {
	var total, unpinned int
	var first *deletionWarning
	for _, r := range s.replicas.all {
		if !r.Leads() {
			r.sweep.overdue = overdueState{}
			continue
		}
		due := 0
		if s.manifest == nil || r.published != nil {
			due = len(s.deletable(r))
		}
		if r.gateCheck.err == nil && r.gate.Hold() == 0 {
			deferred += due
		}
		found := s.overdueOf(r, due)
		reported := found
		reported.add(r.unerased())
		total += min(reported.objects, maxGarbage)
		unpinned += min(found.objects-found.pinned, maxGarbage)
		if w := s.warn(r, reported); w != nil && (first == nil || w.from.Before(first.from)) {
			first = w
		}
		r.endWaiting(found)
	}
	s.count.Overdue.Store(int64(total))
	s.count.OverdueUnpinned.Store(int64(unpinned))
	s.warning.Store(first)
	return deferred
}

// overdueOf returns the overdue objects of a group that this node leads. due is the number of those
// that the sweeper may delete now.
func (s *sweeper) overdueOf(r *replica, due int) (found overdue) {
	now := time.Now()
	if s.manifest == nil {
		if len(r.protection.kept) > 0 && len(r.damaged()) > 0 {
			found.add(len(r.protection.kept), causeDamage)
		}
		found.add(due, s.obstacle(r))
		return found
	}
	p := r.published
	if p == nil && r.lastClaim != nil && r.lastClaim.term == r.Term() {
		p = r.lastClaim
	}
	if p != nil {
		for _, pin := range p.pins.all {
			found.add(pin.overdue(now))
		}
		if s.hasWaitedTooLong(p) {
			found.add(p.pins.keptSinceClaim(), causeElections)
		}
		found.pinned = found.objects
		found.add(s.waitingOf(r, p, now))
	}
	found.add(s.unreleased(r, p, now), "no checkpoint succeeds, and the last one may need them")
	return found
}

// unerased returns the number of live objects that may have deleted bytes, and that compaction has
// failed to rewrite for maxBlockage. It also returns the reason.
func (r *replica) unerased() (objects int, cause string) {
	var first uint64 // the same one in each round
	for object, b := range r.compaction.erasureScan.blocked {
		if time.Since(b.since) < maxBlockage || !r.Refers(object) {
			continue
		}
		if objects == 0 || object < first {
			first, cause = object, "compaction cannot erase the deleted bytes that they may have: "+b.err.Error()
		}
		objects++
	}
	return objects, cause
}

// overdue returns the number of objects that a pin keeps without knowing that its backup needs
// them, and the reason.
func (pin *backupPin) overdue(now time.Time) (objects int, cause string) {
	if pin.kept == 0 || pin.excuses() || pin.doubt() == pending && now.Before(pin.readAt) {
		return 0, ""
	}
	switch {
	case pin.note.Name == "":
		cause = "the record of a backup is damaged"
	case pin.note.Gone:
		cause = fmt.Sprintf("the deletion of backup %q is unfinished", pin.note.Name)
	case pin.note.To == 0:
		cause = fmt.Sprintf("backup %q is unfinished", pin.note.Name)
	case pin.err != nil:
		cause = fmt.Sprintf("backup %q cannot be read: %v", pin.note.Name, pin.err)
	default:
		cause = fmt.Sprintf("backup %q is not read yet", pin.note.Name)
	}
	return pin.kept, cause
}

const (
	causeDamage    = "they may repair damaged objects"
	causeElections = "elections or restarts keep interrupting --cold-grace, which each leader begins anew"
)

// waitingOf returns how many objects in p.unneeded are overdue, and the reason.
func (s *sweeper) waitingOf(r *replica, p *published, now time.Time) (objects int, cause string) {
	restarted := now.Before(p.firstDue) && s.hasWaitedTooLong(p)
	var postponed string
	var due int
	for _, object := range p.unneeded {
		switch {
		case object.postponed != "":
			postponed = max(postponed, object.postponed) // the same one in each round
		case !now.Before(object.deleteAt):
			due++
		case !restarted:
			continue
		}
		objects++
	}
	switch {
	case objects == 0:
		return 0, ""
	case postponed != "" && r.gate.Hold() == 0:
		return objects, postponed
	case restarted && due == 0:
		return objects, causeElections
	}
	return objects, s.obstacle(r)
}

// obstacle says why the sweeper has not deleted a group's due objects.
func (s *sweeper) obstacle(r *replica) string {
	switch {
	case r.gate.Hold() > 0:
		return "the group is on hold, because the store lacks objects that it needs"
	case s.deletes.err != nil:
		return "the store fails: " + s.deletes.err.Error()
	case s.manifest != nil && r.published == nil:
		return "the group's root cannot be written"
	case r.backoff.Closed(time.Now()):
		return "the group is not accepting proposals"
	}
	return cmp.Or(r.gateCheck.failure(), r.descendants.failure(), "deletions are too slow")
}

// vetoCause describes the veto of a gate check.
func vetoCause(v deletion.Veto) string {
	switch {
	case v.Backup != "":
		return fmt.Sprintf("backup %q in the store needs them, or cannot be read", v.Backup)
	case v.Missing != "":
		return fmt.Sprintf("the store lacks objects that group %d needs", v.Group)
	}
	return fmt.Sprintf("the checkpoint of group %d needs them, or cannot be read", v.Group)
}

// unreleased returns the amount of garbage whose grace period has not begun, if checkpoints have
// failed for so long that it could have ended. p is the claim of this term, or nil.
func (s *sweeper) unreleased(r *replica, p *published, now time.Time) (objects int) {
	state := &r.sweep.overdue
	if state.published.IsZero() {
		state.published = now
	}
	if now.Before(state.published.Add(s.manifest.Interval + overduePatience).Add(s.manifest.Grace)) {
		return 0
	}
	for _, object := range r.Garbage() {
		if p == nil || !p.accountsFor(coldobject.Of(r.ID(), object).Key()) {
			objects++
		}
	}
	return objects
}

// accountsFor reports whether an object is scheduled for deletion, or has one of the root's tables.
func (p *published) accountsFor(key string) bool {
	_, waiting := p.unneeded[key]
	return waiting || p.pins.keeps(key) || slices.Contains(p.root.Keys(), key)
}

// hasWaitedTooLong reports whether leaders have failed to delete their garbage for much longer than
// a grace period. It uses the wall clock, which may cause a warning but never a deletion.
func (s *sweeper) hasWaitedTooLong(p *published) bool {
	return p.waiting != 0 && s.now().After(time.UnixMilli(p.waiting).Add(s.manifest.Grace).Add(maxRestartDelay))
}

// endWaiting has the next checkpoint clear manifest.Root.Waiting, once this leader has dealt with
// the garbage that it has taken over.
func (r *replica) endWaiting(found overdue) {
	p, now := r.published, time.Now()
	if p == nil || p.waiting == 0 || p.firstDue.IsZero() || now.Before(p.firstDue) {
		return
	}
	if found.objects == 0 && p.pins.keptSinceClaim() == 0 {
		p.waiting, p.due, p.periodic = 0, now, false
	}
}

// warn returns the warning about a group's overdue objects, or nil. It logs the warning once.
func (s *sweeper) warn(r *replica, found overdue) *deletionWarning {
	state, now := &r.sweep.overdue, time.Now()
	if found.objects == 0 {
		state.since, state.warned = time.Time{}, false
		return nil
	}
	if state.since.IsZero() {
		state.since = now
	}
	w := &deletionWarning{fmt.Sprintf("group %d: %s", r.ID(), found.cause), state.since.Add(overduePatience)}
	if r.published != nil && s.hasWaitedTooLong(r.published) {
		w.from = state.since // this leader may not last for overduePatience
	}
	if !state.warned && !now.Before(w.from) {
		state.warned = true
		r.log.Warn("objects are overdue for deletion", "group", r.ID(), "objects", found.objects, "cause", found.cause)
	}
	return w
}
