package cold_test

import (
	"maps"
	"slices"
	"strings"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/stream"
)

// The rules of a monthsOracle are:
//
//  1. Deleted bytes and unneeded objects are gone by their deadline, or an alert says that they are
//     not.
//  2. A recent backup exists and restores, or an alert says that none does.
//  3. A bad object holds up nothing else, and the last good copy is kept.
//  4. Rotation keeps what the most generous schedule would keep, and goes on.
//  5. Damage is listed before it is reported, and objects get their grace period.
//
// An alert is accepted only while a fault explains it. Without one, the promise itself must hold.

const (
	// sweepSlack covers the hourly scan for orphans, and the pause between gate checks.
	sweepSlack = 2 * time.Hour
	// pollSlack covers a few polls of a scheduler, and the backoffs after an outage.
	pollSlack = 10 * time.Minute
)

// check applies the rules that have deadlines. No job may be under way.
func (o *monthsOracle) check(outage bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	faults := o.cluster.store.faults()
	o.noteTrouble(faults)
	if outage {
		o.outage = time.Now()
	}
	for _, m := range o.cluster.members {
		if m.up() {
			o.noteSchedule(m)
			o.checkBackupAlert(m, faults)
		}
	}
	if outage {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(o.objects)) {
		o.checkRemoval(key, faults)
		o.checkErasure(key)
	}
	if m := o.cluster.leaders[0].Load(); m.scheduler != nil {
		o.checkRecentBackup(m, faults)
		o.checkRotationGoesOn(m)
	}
}

// noteTrouble records which groups have bad objects now.
func (o *monthsOracle) noteTrouble(faults map[string]objectFault) {
	now := time.Now()
	for group, g := range o.cluster.groups {
		if m := o.cluster.leaders[group].Load(); m != nil && m.interval > time.Hour {
			o.slow[group] = now
		}
		if len(g.Damage()) > 0 {
			o.troubled[group] = now
		}
		if slices.ContainsFunc(g.Damage(), func(n cold.DamageNote) bool { return !n.BackupOnly }) {
			o.rootTrouble[group] = now
		}
	}
	for key := range faults {
		object := o.objects[key]
		if object == nil { // a part
			for group := range o.troubled {
				o.troubled[group] = now
			}
			continue
		}
		group := object.id.Group
		o.troubled[group] = now
		if o.referenced(object) || slices.Contains(o.roots[group].needs, key) {
			o.rootTrouble[group] = now
		}
	}
}

// noteSchedule records that the cluster must know a member's schedule by now.
func (o *monthsOracle) noteSchedule(m *monthsMember) {
	if !longerThan(latestOf(m.started, o.outage), pollSlack) {
		return
	}
	known := &o.members[m.index]
	known.leastKeep, known.interval = m.schedule.Keep, m.schedule.Interval
	if leader := o.cluster.leaders[0].Load(); leader.scheduler != nil && longerThan(leader.started, pollSlack) {
		known.mostKeep = m.schedule.Keep // only a scheduler can record that a schedule is off
	}
}

// checkDeletion applies rules 3 and 5 to an object that has just been deleted.
func (o *monthsOracle) checkDeletion(by *monthsMember, key string, object *trackedObject) {
	switch {
	case object.users > 0 || o.referenced(object):
		o.failf("rule 3: %s is deleted, although the state, the root or a backup needs it", key)
	case object.released.IsZero():
	case o.scrubbing || !o.scrubbed.Before(object.released):
		o.reached.add("a deletion by a scrub")
	case time.Since(object.released) < by.grace:
		o.failf("rule 5: %s is deleted %v after it was last needed (by a backup: %v), with a grace period of %v",
			key, time.Since(object.released), object.byBackup, by.grace)
	case object.byBackup:
		o.reached.add("the deletion of a backup's object")
	}
}

// checkRemoval applies rules 1 and 3 to an object that nothing may need.
func (o *monthsOracle) checkRemoval(key string, faults map[string]objectFault) {
	object := o.objects[key]
	needed := object.users > 0 || o.referenced(object)
	if needed || faults[key] == faultLost {
		object.idle, object.missed = time.Time{}, !needed
		return
	}
	if object.idle.IsZero() {
		object.idle = time.Now()
	}
	group := object.id.Group
	m := o.cluster.leaders[group].Load()
	wait := []time.Duration{m.interval, m.grace, sweepSlack}
	if object.orphaned() {
		wait = append(wait, day) // an orphan waits for the daily fence
	}
	since := latestOf(object.idle, object.unread, o.terms[group], o.outage)
	switch excused := o.excusedUntil(object, faults); {
	case !longerThan(since, wait...):
	case longerThan(latestOf(since, excused), wait...):
		o.failf("rules 1 and 3: %s has not been needed for %v, and no fault explains why member %d keeps it",
			key, time.Since(object.idle), m.index)
	case excused.Equal(time.Now()) && !o.alertsOfKeptObjects(m):
		o.failf("rule 1: %s has not been needed for %v, and member %d has no alert", key, time.Since(object.idle), m.index)
	case excused.Equal(time.Now()):
		o.reached.add("an alert of overdue objects")
	}
}

func (o *monthsOracle) alertsOfKeptObjects(m *monthsMember) bool {
	return m.flusher.Stats().Overdue > 0 && m.flusher.OverdueCause() != ""
}

// excusedUntil returns the last time at which a fault was a reason to keep an object: the root
// needed a bad object, or a backup whose bound covers the object could not be read.
func (o *monthsOracle) excusedUntil(object *trackedObject, faults map[string]objectFault) time.Time {
	for _, b := range o.backups {
		p := b.parts[object.id.Group]
		if p == nil || object.id.Object > p.bound {
			continue
		}
		// Another group's part counts too, since it may be a child's that shares the object.
		unreadPart := slices.ContainsFunc(b.parts[:], func(p *trackedPart) bool { return p != nil && faults[p.key] != "" })
		if unreadPart || anyFaulty(p.tables, faults) {
			object.excused = time.Now()
		}
	}
	return latestOf(object.excused, o.rootTrouble[object.id.Group])
}

// checkErasure applies rule 1 to an object that a group needs. Once it does not, checkRemoval does.
func (o *monthsOracle) checkErasure(key string) {
	object := o.objects[key]
	group := object.id.Group
	if !o.referenced(object) && !slices.Contains(o.roots[group].needs, key) {
		return
	}
	m := o.cluster.leaders[group].Load()
	// The deadline is extended by the wait for a checkpoint, which an earlier leader may have
	// begun.
	steady := o.terms[group]
	if o.slow[group].Before(steady) {
		steady = o.slow[group]
	}
	since := latestOf(steady, o.outage, o.newDeadline, o.rootTrouble[group])
	for _, mark := range object.streams {
		unneeded, deleted := o.unneeded[mark]
		if deleted && longerThan(latestOf(since, unneeded), m.eraseWithin, max(m.interval, time.Hour)) {
			o.failf("rule 1: group %d still needs %s, with bytes of %s, which nothing has needed for %v",
				group, key, mark, time.Since(unneeded))
		}
	}
}

// backupGrace is how late a backup may be, according to the manual.
func backupGrace(s backup.Schedule) time.Duration {
	return min(max(s.Interval/2, time.Minute), 2*time.Hour)
}

// choreSlack covers the chores that a scheduler does only a few times in an interval.
func choreSlack(s backup.Schedule) time.Duration { return 2*min(s.Interval/16, time.Hour) + pollSlack }

// hasRecentBackup reports whether the store has all parts of a backup that is recent by a schedule.
// The schedule does not read the other objects.
func (o *monthsOracle) hasRecentBackup(s backup.Schedule, faults map[string]objectFault) bool {
	for _, b := range o.backups {
		if !b.complete() || longerThan(b.oldestPart(), s.Interval, backupGrace(s)) {
			continue
		}
		if !slices.ContainsFunc(b.parts[:], func(p *trackedPart) bool { return faults[p.key].destroys() }) {
			return true
		}
	}
	return false
}

// checkBackupAlert applies rule 2 to the alert of any member.
func (o *monthsOracle) checkBackupAlert(m *monthsMember, faults map[string]objectFault) {
	known := &o.members[m.index]
	if m.scheduler == nil || o.hasRecentBackup(m.schedule, faults) {
		known.stale = time.Time{}
		return
	}
	if known.stale.IsZero() || o.completed.After(known.stale) {
		known.stale = time.Now()
	}
	if overdue, last := m.scheduler.Overdue(); overdue {
		o.reached.add("an alert of an overdue backup")
	} else if longerThan(latestOf(known.stale, o.outage), choreSlack(m.schedule)) {
		o.failf("rule 2: no backup has been recent for %v, but member %d has no alert, and knows one of %v ago",
			time.Since(known.stale), m.index, time.Since(last))
	}
}

// checkRecentBackup applies rules 2 and 3 to the schedule of the leader of group 0.
func (o *monthsOracle) checkRecentBackup(m *monthsMember, faults map[string]objectFault) {
	since := latestOf(o.terms[0], o.outage, o.meddled, o.rootTrouble[0], o.rootTrouble[1])
	if len(o.keptBackups()) >= m.schedule.Keep+100 {
		since = latestOf(since, o.troubled[:]...) // the limit on backups that damage holds
	}
	if !longerThan(since, m.schedule.Interval, choreSlack(m.schedule)) {
		return
	}
	if !o.hasRecentBackup(m.schedule, nil) {
		o.failf("rules 2 and 3: no backup is recent, and nothing has been in the way for %v", time.Since(since))
	}
	overdue, _ := m.scheduler.Overdue()
	if overdue && longerThan(latestOf(since, o.troubled[:]...), m.schedule.Interval, choreSlack(m.schedule)) {
		o.failf("rule 2: member %d has an alert, although a backup is recent", m.index)
	}
	if len(faults) > 0 {
		o.reached.add("a recent backup beside a bad object")
	}
}

func (o *monthsOracle) countScheduled() (complete int) {
	for _, b := range o.backups {
		if b.scheduled() && b.complete() {
			complete++
		}
	}
	return complete
}

// checkRotation applies rules 3 and 4 to a backup that the schedule deletes.
func (o *monthsOracle) checkRotation(b *trackedBackup) {
	if !b.scheduled() {
		o.failf("rule 4: the schedule deletes %s, which is not its own", b.id.Name)
	}
	if damage := o.cluster.listedDamage(); len(damage) > 0 {
		o.failf("rule 3: the schedule deletes %s while %s is on the list of damage", b.id.Name, damage[0].Key)
	}
	if !b.intact(o.cluster.store.faults()) {
		return
	}
	o.reached.add("a rotation")
	if !o.hasIntactBesides(b) {
		o.failf("rule 3: the schedule deletes %s, which is its last intact backup", b.id.Name)
	}
	left, own := o.countScheduled()-1, o.cluster.leaders[0].Load().schedule.Keep
	for index, known := range o.members {
		if left < known.leastKeep {
			o.failf("rule 4: the schedule deletes %s and leaves %d, but member %d keeps %d",
				b.id.Name, left, index, known.leastKeep)
		}
		// The series of a schedule may be a little denser than its interval.
		wanted := 0.8 * float64(known.leastKeep-1) * known.interval.Hours()
		if reach := o.reachWithout(b); reach != forever && reach.Hours() < wanted {
			o.failf("rule 4: the schedule deletes %s, and the others reach back %v, but member %d keeps %d, %v apart",
				b.id.Name, o.reachWithout(b), index, known.leastKeep, known.interval)
		}
		if known.leastKeep > own {
			o.reached.add("a rotation by a less generous member")
		}
	}
}

// hasIntactBesides reports whether another scheduled backup than b is intact.
func (o *monthsOracle) hasIntactBesides(b *trackedBackup) bool {
	faults := o.cluster.store.faults()
	return slices.ContainsFunc(o.keptBackups(), func(other *trackedBackup) bool {
		return other != b && other.scheduled() && other.intact(faults)
	})
}

// reachWithout returns the age of the oldest scheduled backup after b, if b is the oldest of all.
// Otherwise its deletion does not shorten the history, and the result is forever.
func (o *monthsOracle) reachWithout(b *trackedBackup) time.Duration {
	scheduled := slices.DeleteFunc(o.keptBackups(), func(b *trackedBackup) bool { return !b.scheduled() || !b.complete() })
	if len(scheduled) < 2 || scheduled[0] != b {
		return forever
	}
	return time.Since(scheduled[1].id.Time())
}

// checkRotationGoesOn applies rules 1 and 4 to the number of backups.
func (o *monthsOracle) checkRotationGoesOn(m *monthsMember) {
	since, most := latestOf(latestOf(o.terms[0], o.outage), o.troubled[:]...), 0
	for index, known := range o.members {
		since = latestOf(since, o.cluster.members[index].started)
		if known.mostKeep > 0 {
			// Each schedule may keep other backups, a little denser than its interval.
			most += known.mostKeep*5/4 + 2
		}
	}
	most += m.schedule.Keep
	if kept := o.countScheduled(); kept > most && longerThan(since, m.schedule.Interval, choreSlack(m.schedule)) {
		o.failf("rule 4: there are %d scheduled backups, but all members together keep at most %d", kept, most)
	}
}

// checkLastCopy applies rule 3 to a backup that is being deleted: it must not have the only copy of
// a record that a stream has in an object on the list of damage.
func (o *monthsOracle) checkLastCopy(b *trackedBackup) {
	faults := o.cluster.store.faults()
	for _, note := range o.cluster.listedDamage() {
		root, own := o.roots[note.Group], b.parts[note.Group]
		if !faults[note.Key].destroys() || !slices.Contains(root.needs, note.Key) {
			continue
		}
		if own == nil || faults[own.key] != "" || anyFaulty(own.tables, faults) {
			continue
		}
		others := slices.Clone(root.needs)
		for _, other := range o.keptBackups() {
			if p := other.parts[note.Group]; p != nil && other != b {
				others = append(others, p.needs...)
			}
		}
		for _, mark := range o.objects[note.Key].records {
			name, _, _ := strings.Cut(mark[1:], "#")
			_, live := o.contents[note.Group][stream.Name(name)]
			_, backedUp := own.contents[stream.Name(name)]
			if live && backedUp && o.hasCopy(own.needs, mark, faults) && !o.hasCopy(others, mark, faults) {
				o.failf("rule 3: %s is deleted, although it has the last copy of %s", b.id.Name, mark)
			}
		}
	}
}

func (o *monthsOracle) hasCopy(keys []string, mark string, faults map[string]objectFault) bool {
	return slices.ContainsFunc(keys, func(key string) bool {
		return !faults[key].destroys() && o.objects[key] != nil && slices.Contains(o.objects[key].records, mark)
	})
}
