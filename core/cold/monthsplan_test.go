package cold_test

import (
	"maps"
	"slices"
	"strings"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/backup"
	"ursula/core/cold/coldobject"
)

// A planned history plays episodes in a fixed order and under fixed settings. Each episode sets up
// its situation and waits much longer than the outcome takes, so what it reaches depends
// neither on the seed nor on the order in which goroutines run.

const (
	plannedInterval       = 5 * time.Minute
	plannedGrace          = 3 * time.Hour
	plannedBackupInterval = 2 * time.Hour
)

func isPlanned(seed uint64) bool { return seed%8 == 0 }

// plannedEvents returns what every planned history must reach.
func plannedEvents() []string {
	events := []string{
		"60 days", "a write", "a deletion", "a fork", "a deleted source of a fork", "a whole deadline after a deletion",
		"a scheduled backup", "a manual backup", "a damaged backup", "a stalled backup", "a manual deletion of a backup",
		"a rotation", "a rotation by a less generous member", "the deletion of a backup's object", "a deletion by a scrub",
		"a change of leader", "a restart with other settings", "a member that is down", "a member without a schedule",
		"members with different schedules", "backups within the grace period",
		"an outage of the store", "an outage of a group", "an outage of a group's writes",
		"an object that is archived", "an object that is denied", "an object that is lost",
		"an object that is truncated",
		"a recent backup beside a bad object", "a repair", "a repair beside an unreadable object", "a restore",
		"an alert of overdue objects", "an alert of an overdue backup",
		"a scheduled backup that is stale once complete", "a deletion beside an archived table of a backup",
	}
	for _, r := range []settingRange{coldIntervals, coldGraces, erasureDeadlines, backupIntervals, backupKeeps} {
		events = append(events, "the least "+r.flag, "the greatest "+r.flag)
	}
	return events
}

func (h *monthsHistory) playPlan() {
	defer h.stopAll()
	// The budget is only a guard against members that spin.
	h.budget = workBudget{total: 50_000_000, burst: 5_000_000, daily: 5_000_000, schedules: monthsMembers}
	h.restartAsPlanned()
	for range 6 {
		h.create()
	}
	for _, episode := range []func(){
		h.scrubGarbage, h.deleteAllBackups, h.deleteSourceOfFork, h.outliveBackup, h.stallScheduledBackup,
		h.archiveTableOfBackup, h.loseObjectOfStreams, h.denyObjectOfBackup, h.loseMemberAndStore,
		h.truncateNewObject, h.visitEndsOfRanges, h.restUntilTheEnd,
	} {
		episode()
		if h.t.Failed() {
			return
		}
	}
	h.finish()
	for _, event := range plannedEvents() {
		if !h.reached.has(event) {
			h.t.Errorf("the planned history is too tame: it lacks %s", event)
		}
	}
}

func plannedSettings(schedule backup.Schedule) memberSettings {
	return memberSettings{
		interval: plannedInterval, grace: plannedGrace, eraseWithin: cold.MinEraseWithin, schedule: schedule,
	}
}

// restartAsPlanned gives the leader of group 0 a less generous schedule than another member.
func (h *monthsHistory) restartAsPlanned() {
	h.restartWith(
		plannedSettings(backup.Schedule{Interval: plannedBackupInterval, Keep: 1}),
		plannedSettings(backup.Schedule{Interval: plannedBackupInterval, Keep: 3}),
		plannedSettings(backup.Schedule{}),
	)
	h.reached.add("members with different schedules")
}

// restartWith restarts all members. Each group is then led by the member with its number.
func (h *monthsHistory) restartWith(settings ...memberSettings) {
	h.stopAll()
	h.allow(h.budget.burst)
	h.oracle.locked(func() { h.oracle.newDeadline = time.Now() })
	for index := range h.members {
		h.startMember(index, settings[index])
	}
	for group := range uint32(monthsGroups) {
		h.elect(group, h.members[group])
	}
}

func (h *monthsHistory) awaitCheckpoint() { h.pass(plannedInterval + time.Minute) }

// awaitDeletions passes more time than the oracle gives for the deletion of garbage.
func (h *monthsHistory) awaitDeletions() { h.pass(plannedGrace + 3*sweepSlack) }

// createIn creates a stream in a group, with an object that has no other stream's bytes.
func (h *monthsHistory) createIn(group uint32) *monthsStream {
	s := h.newStream()
	for s.group != group {
		s = h.newStream()
	}
	h.awaitCheckpoint()
	h.createStream(s)
	h.awaitCheckpoint()
	return s
}

// makeGarbage leaves an object of a group that the root has needed, and needs no more.
func (h *monthsHistory) makeGarbage(group uint32) {
	h.deleteStream(h.createIn(group))
	h.awaitCheckpoint()
}

func (h *monthsHistory) scrubGarbage() {
	h.awaitCheckpoint() // the first backup is complete, and the next is hours away
	for group := range uint32(monthsGroups) {
		h.makeGarbage(group)
	}
	h.scrub()
}

// deleteAllBackups leaves the store without a backup for an hour, while the schedule's record has a
// recent one.
func (h *monthsHistory) deleteAllBackups() {
	var kept []*trackedBackup
	h.oracle.locked(func() { kept = h.oracle.keptBackups() })
	for _, b := range kept {
		h.deleteBackupByName(b.id.Name)
	}
	h.pass(time.Hour)
}

func (h *monthsHistory) deleteSourceOfFork() {
	h.fork()
	for _, s := range slices.Collect(maps.Values(h.streams)) {
		if s.forks > 0 {
			h.deleteStream(s)
		}
	}
}

// outliveBackup deletes a backup that has been the only user of an object for more than the grace
// period. Meanwhile the schedule rotates.
func (h *monthsHistory) outliveBackup() {
	s := h.createIn(0)
	name := h.backUpByName()
	h.deleteStream(s)
	h.pass(6 * plannedBackupInterval)
	h.restoreBackup()
	h.deleteBackupByName(name)
	h.awaitDeletions()
}

// stallScheduledBackup keeps group 1 from writing its part until that of group 0 is stale.
func (h *monthsHistory) stallScheduledBackup() {
	s := h.createIn(1)
	h.store.locked(func() { h.store.stalled = coldobject.Prefix(1) })
	h.appendTo(s)
	h.passOutage("a group's writes", 1, 4*plannedBackupInterval)
}

// archiveTableOfBackup archives a table that only backups need. Garbage up to their bounds must
// stay, with an alert, and later garbage must be deleted.
func (h *monthsHistory) archiveTableOfBackup() {
	h.makeGarbage(0)
	name := h.backUpByName()
	s := h.createIn(0)
	for i := 0; i < 16 && len(h.formerTables(name, 0)) == 0; i++ {
		h.appendTo(s) // sooner or later, a checkpoint merges tables
		h.awaitCheckpoint()
	}
	h.spoil(h.formerTables(name, 0), faultArchived)
	h.restartAsPlanned() // a deletion gate remembers the tables that it has read
	h.makeGarbage(0)
	h.awaitDeletions()
	h.awaitDeletions()
}

// formerTables returns the tables of a backup's part that the group's root does not need.
func (h *monthsHistory) formerTables(name string, group uint32) (keys []string) {
	h.oracle.locked(func() {
		for _, b := range h.oracle.keptBackups() {
			if p := b.parts[group]; p != nil && b.id.Name == name {
				keys = slices.Clone(p.tables)
			}
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(h.oracle.roots[group].needs, key) })
	})
	isMetadata := func(key string) bool { return strings.HasPrefix(key, coldobject.PrivatePrefix) }
	return slices.DeleteFunc(keys, isMetadata)
}

// loseObjectOfStreams has a backup and a repair meet a lost object. The table is still archived.
func (h *monthsHistory) loseObjectOfStreams() {
	h.spoil(h.keysOfStreams(0), faultLost)
	h.backUp()
	h.repair()
	h.healObjects()
	h.pass(time.Hour)
}

func (h *monthsHistory) denyObjectOfBackup() {
	h.spoil(h.keysOfABackup(1), faultDenied)
	h.makeGarbage(1)
	h.awaitDeletions()
	h.healObjects()
}

// truncateNewObject truncates an object that no backup needs yet, and that no client reads, under a
// schedule that keeps one backup. No auditor runs at first, so only rotation can notice.
func (h *monthsHistory) truncateNewObject() {
	settings := plannedSettings(backup.Schedule{Interval: plannedBackupInterval, Keep: 1})
	h.restartWith(settings, settings, settings)
	h.pass(plannedBackupInterval + time.Hour)
	older := h.keysOfStreams(0)
	h.createIn(0)
	h.spoil(slices.DeleteFunc(h.keysOfStreams(0), func(key string) bool { return slices.Contains(older, key) }), faultTruncated)
	h.sleep(2 * plannedBackupInterval)
	h.pass(time.Hour)
	h.restoreBackup()
	h.healObjects()
	h.pass(plannedBackupInterval)
}

func (h *monthsHistory) loseMemberAndStore() {
	h.stopMember(h.members[1])
	h.reached.add("a member that is down")
	h.elect(0, h.members[0])
	h.pass(3 * plannedBackupInterval)
	h.startMember(1, plannedSettings(backup.Schedule{Interval: 2 * plannedBackupInterval, Keep: 2}))
	h.reached.add("a restart with other settings")
	h.changeLeader()
	h.store.locked(func() { h.store.down = true })
	h.passOutage("the store", 0, time.Hour)
	h.elect(1, nil)
	h.passOutage("a group", 1, time.Hour)
}

// visitEndsOfRanges runs with the greatest value of every setting, and then with the least, for as
// long as a small budget lasts.
func (h *monthsHistory) visitEndsOfRanges() {
	budget := h.budget
	h.budget.burst, h.budget.daily = 100_000, 100_000
	greatest := memberSettings{
		interval: forever, grace: forever, eraseWithin: cold.MaxEraseWithin,
		schedule: backup.Schedule{Interval: forever, Keep: backup.MaxKeep},
	}
	least := memberSettings{
		interval: 1, grace: 1, eraseWithin: cold.MinEraseWithin,
		schedule: backup.Schedule{Interval: backup.MinInterval, Keep: 1},
	}
	for _, settings := range []memberSettings{greatest, least} {
		h.restartWith(settings, settings, settings)
		h.create()
		h.delete()
		h.pass(time.Hour)
	}
	h.budget = budget
}

func (h *monthsHistory) restUntilTheEnd() {
	scheduled := plannedSettings(backup.Schedule{Interval: 7 * day, Keep: 2})
	scheduled.interval = time.Hour
	unscheduled := scheduled
	unscheduled.schedule = backup.Schedule{}
	h.restartWith(scheduled, unscheduled, unscheduled)
	h.delete()
	h.restFor(h.remaining())
}
