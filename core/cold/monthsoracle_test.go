package cold_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// A record begins with a mark of its own, and ends with one of its stream. A table can have the
// latter too, in the stream's digest.
var (
	recordMark = regexp.MustCompile(`<v1/s\d+#\d+>`)
	streamMark = regexp.MustCompile(`\[v1/s\d+\]`)
)

func markedRecord(name stream.Name, serial, size int) string {
	return fmt.Sprintf("<%s#%d>%s[%s]", name, serial, strings.Repeat(".", 64+size), name)
}

// monthsOracle follows what clients write, and what members do to the store. It uses the product's
// decoders, but none of the code that decides what is needed, good, lost or due. This file has its
// books, and monthsrules_test.go its rules.
type monthsOracle struct {
	cluster *monthsCluster
	reached *reachedEvents
	began   time.Time

	mu       sync.Mutex
	contents [monthsGroups]map[stream.Name]string // of the streams that clients can read
	unneeded map[string]time.Time                 // since when, by streamMark
	objects  map[string]*trackedObject
	roots    [monthsGroups]trackedRoot
	backups  map[manifest.BackupID]*trackedBackup
	members  [monthsMembers]trackedMember

	terms       [monthsGroups]time.Time // when the group's leader was elected
	outage      time.Time               // when the last outage ended
	troubled    [monthsGroups]time.Time // when the group last had a bad object, or listed damage
	rootTrouble [monthsGroups]time.Time // when its root last needed a bad object
	completed   time.Time               // when a backup last got a part
	newDeadline time.Time               // when --erase-within was last changed
	slow        [monthsGroups]time.Time // when its --cold-interval was last above an hour
	meddled     time.Time               // when an operator last deleted a backup
	scrubbed    time.Time               // when a scrub was last under way
	scrubbing   bool
}

// trackedObject is an object with stream bytes, tables or metadata entries.
type trackedObject struct {
	id               coldobject.ID
	records, streams []string // marks

	users    int       // roots and parts that need it
	released time.Time // when users fell to 0; zero if it never had any
	dropped  time.Time // when a root that needed it was last replaced
	byBackup bool      // the last user was a part
	missed   bool      // it was lost while nothing needed it
	idle     time.Time // the first check that found it needed by nothing
	excused  time.Time // the last check at which an unreadable backup may have needed it
	unread   time.Time // when a backup that may have needed it was deleted before it had to be read
}

// orphaned reports whether only a scan of the store may find that the object is garbage.
func (object *trackedObject) orphaned() bool { return object.released.IsZero() || object.missed }

// trackedRoot is what a root or a part needs.
type trackedRoot struct {
	tables []string // the objects with its tables and metadata entries
	needs  []string // all objects
}

type trackedPart struct {
	trackedRoot
	key      string
	bound    uint64
	lacking  bool // it says that objects were missing
	written  time.Time
	contents map[stream.Name]string
}

type trackedBackup struct {
	id        manifest.BackupID
	parts     [monthsGroups]*trackedPart
	condemned bool // its deletion has begun
}

// complete reports whether all groups have written a part that lacked nothing, and will keep it.
func (b *trackedBackup) complete() bool {
	return !b.condemned && !slices.ContainsFunc(b.parts[:], func(p *trackedPart) bool { return p == nil || p.lacking })
}

func (b *trackedBackup) scheduled() bool { return strings.HasPrefix(b.id.Name, "scheduled-") }

// oldestPart returns when the first part of a complete backup was written.
func (b *trackedBackup) oldestPart() time.Time {
	return slices.MinFunc(b.parts[:], func(p, q *trackedPart) int { return p.written.Compare(q.written) }).written
}

// intact reports whether a backup is complete, and needs nothing that has a fault.
func (b *trackedBackup) intact(faults map[string]objectFault) bool {
	return b.complete() && !slices.ContainsFunc(b.parts[:], func(p *trackedPart) bool {
		return faults[p.key] != "" || anyFaulty(p.needs, faults)
	})
}

func anyFaulty(keys []string, faults map[string]objectFault) bool {
	return len(faults) > 0 && slices.ContainsFunc(keys, func(key string) bool { return faults[key] != "" })
}

// trackedMember is what the cluster can know of a member's schedule. After a restart, that is
// either the former schedule or the new one, until the member has had time to tell.
type trackedMember struct {
	leastKeep, mostKeep int
	interval            time.Duration // goes with leastKeep; 0 while it is in doubt
	stale               time.Time     // since when no backup has been recent by its schedule
}

func newMonthsOracle(c *monthsCluster, reached *reachedEvents) *monthsOracle {
	o := &monthsOracle{
		cluster: c, reached: reached, began: time.Now(), unneeded: make(map[string]time.Time),
		objects: make(map[string]*trackedObject), backups: make(map[manifest.BackupID]*trackedBackup),
	}
	for group := range o.contents {
		o.contents[group] = make(map[stream.Name]string)
	}
	return o
}

// failf reports the first violation of a history.
func (o *monthsOracle) failf(format string, args ...any) {
	if t := o.cluster.t; !t.Failed() {
		t.Errorf("after %v: %s", time.Since(o.began), fmt.Sprintf(format, args...))
	}
}

func (o *monthsOracle) locked(do func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	do()
}

func (o *monthsOracle) elected(group uint32) { o.locked(func() { o.terms[group] = time.Now() }) }

func (o *monthsOracle) started(m *monthsMember) {
	o.mu.Lock()
	defer o.mu.Unlock()
	known := &o.members[m.index]
	known.leastKeep, known.mostKeep = min(known.leastKeep, m.schedule.Keep), max(known.mostKeep, m.schedule.Keep)
	known.stale, known.interval = time.Time{}, 0
}

// wrote is called after each write to the store.
func (o *monthsOracle) wrote(key string, content []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if group, ok := manifest.ParseRootKey(key); ok {
		o.wroteRoot(group)
	} else if id, group, ok := manifest.ParseBackupKey(key); ok {
		o.wrotePart(id, group, content)
	} else if id, ok := coldobject.ParseAnyKey(key); ok && o.objects[key] == nil {
		text := string(content)
		o.objects[key] = &trackedObject{
			id: id, records: recordMark.FindAllString(text, -1), streams: streamMark.FindAllString(text, -1),
		}
	}
}

func (o *monthsOracle) flawless() storeView { return storeView{store: o.cluster.store, flawless: true} }

func (o *monthsOracle) wroteRoot(group uint32) {
	root, err := manifest.ReadRoot(o.cluster.t.Context(), o.flawless(), group)
	if err != nil {
		o.failf("the root of group %d: %v", group, err)
		return
	}
	former := o.roots[group]
	o.roots[group] = o.use(root)
	o.release(former, false)
}

func (o *monthsOracle) wrotePart(id manifest.BackupID, group uint32, content []byte) {
	part, err := manifest.DecodeBackup(id, group, content)
	if err != nil {
		o.failf("a part of %s: %v", id.Name, err)
		return
	}
	b := o.backup(id)
	former := b.parts[group]
	b.parts[group] = &trackedPart{
		trackedRoot: o.use(&part.Root), key: manifest.BackupKey(id, group), bound: part.To, lacking: part.Missing > 0,
		written: time.Now(), contents: maps.Clone(o.contents[group]),
	}
	o.completed = time.Now()
	if former != nil {
		o.release(former.trackedRoot, true)
	}
	if b.complete() && b.scheduled() {
		o.reached.add("a scheduled backup")
	}
	if b.complete() && time.Since(b.oldestPart()) > time.Hour {
		o.reached.add("a stalled backup")
	}
	if m := o.cluster.leaders[0].Load(); m != nil && m.scheduler != nil && b.complete() && b.scheduled() {
		if longerThan(b.oldestPart(), m.schedule.Interval, backupGrace(m.schedule)) {
			o.reached.add("a scheduled backup that is stale once complete")
		}
	}
}

func (o *monthsOracle) backup(id manifest.BackupID) *trackedBackup {
	if o.backups[id] == nil {
		o.backups[id] = &trackedBackup{id: id}
	}
	return o.backups[id]
}

// use reads what a root needs, and counts it as a user of those objects.
func (o *monthsOracle) use(root *manifest.Root) trackedRoot {
	r := trackedRoot{tables: root.Keys(), needs: root.Keys()}
	err := manifest.Each(o.cluster.t.Context(), o.flawless(), root, func(_ string, encoded []byte) error {
		entry, err := stream.DecodeEntry(encoded)
		if err != nil {
			return err
		}
		for _, extent := range entry.Flushed().Extents {
			r.needs = append(r.needs, coldobject.Of(root.Group, extent.Object).Key())
		}
		return nil
	})
	if err != nil {
		o.failf("a root of group %d cannot be read: %v", root.Group, err)
	}
	slices.Sort(r.needs)
	r.needs = slices.Compact(r.needs)
	for _, key := range r.needs {
		if object := o.objects[key]; object != nil {
			object.users++
			object.idle = time.Time{}
		} else {
			o.failf("a root of group %d needs %s, which was deleted", root.Group, key)
		}
	}
	return r
}

func (o *monthsOracle) release(r trackedRoot, byBackup bool) {
	for _, key := range r.needs {
		if object := o.objects[key]; object != nil {
			object.users--
			object.released, object.byBackup = time.Now(), byBackup
			if !byBackup {
				object.dropped = time.Now()
			}
		}
	}
}

// deleted is called after a member has deleted something from the store.
func (o *monthsOracle) deleted(by *monthsMember, key string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if id, group, ok := manifest.ParseBackupKey(key); ok {
		b := o.backup(id)
		if !b.condemned {
			o.failf("%s is deleted, although its backup is not", key)
		}
		o.release(b.parts[group].trackedRoot, true)
		o.noteIfUnread(b, group)
		b.parts[group] = nil
	} else if object := o.objects[key]; object != nil {
		o.checkDeletion(by, key, object)
		o.noteArchivedTables(object.id.Group)
		delete(o.objects, key)
	}
}

// noteIfUnread records the deletion of a part for the objects that it may have needed, as far as
// the leader can tell without reading it. The leader must read it only once such an object's grace
// period has ended. Until then, the object gets the grace period of the deleted backup.
func (o *monthsOracle) noteIfUnread(b *trackedBackup, group uint32) {
	m, claimed := o.cluster.leaders[group].Load(), latestOf(o.terms[group], o.outage)
	if m == nil {
		return
	}
	for _, object := range o.objects {
		if object.id.Group != group || object.id.Object > b.parts[group].bound {
			continue
		}
		graceBegan := latestOf(object.dropped, claimed)
		if object.orphaned() && !object.idle.IsZero() {
			graceBegan = latestOf(object.idle, claimed).Add(day) // at the latest
		}
		if !b.id.Time().After(graceBegan) && !longerThan(graceBegan, m.grace, pollSlack) {
			object.unread = time.Now()
		}
	}
}

// noteArchivedTables records that a group deletes although a table of its backups is archived.
func (o *monthsOracle) noteArchivedTables(group uint32) {
	isArchived := func(key string) bool {
		table, _ := o.cluster.store.peek(key)
		return table.fault == faultArchived
	}
	for _, b := range o.backups {
		if p := b.parts[group]; p != nil && slices.ContainsFunc(p.tables, isArchived) {
			o.reached.add("a deletion beside an archived table of a backup")
		}
	}
}

// condemned is called when a group has recorded that a backup is to be deleted.
func (o *monthsOracle) condemned(id manifest.BackupID, bySchedule bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	b := o.backup(id)
	if b.condemned {
		return
	}
	o.checkLastCopy(b)
	if bySchedule {
		o.checkRotation(b)
	} else {
		o.meddled = time.Now()
	}
	b.condemned = true
}

// keptBackups returns the backups whose deletion has not begun, by name.
func (o *monthsOracle) keptBackups() (kept []*trackedBackup) {
	for _, b := range o.backups {
		if !b.condemned {
			kept = append(kept, b)
		}
	}
	slices.SortFunc(kept, func(a, b *trackedBackup) int { return strings.Compare(a.id.Name, b.id.Name) })
	return kept
}

// referenced reports whether a group's state locates bytes in an object.
func (o *monthsOracle) referenced(object *trackedObject) bool {
	return o.cluster.groups[object.id.Group].Refers(object.id.Object)
}
