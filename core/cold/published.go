package cold

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/invariants"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Defaults of Manifest.
const (
	DefaultInterval = 5 * time.Minute
	DefaultGrace    = time.Hour
	DefaultRewrite  = 24 * time.Hour
)

// MaxInterval limits the time between a group's checkpoints, and between its compactions. Erasure
// takes several of each, and would otherwise miss MinEraseWithin.
const MaxInterval = oneDay

// Manifest configures the checkpoints that a Flusher writes to the object store. They allow groups
// to be read and rebuilt without their nodes.
type Manifest struct {
	// Interval is the time between checkpoints of a group that changes; 0 means DefaultInterval. A
	// value above MaxInterval counts as MaxInterval.
	Interval time.Duration
	// Grace is how long unreferenced objects are kept for readers of older roots; 0 means
	// DefaultGrace.
	Grace time.Duration
	// Rewrite limits the age of a root's full table: its first table, which has all streams,
	// whereas later tables have only changes. Once that table is older, a checkpoint replaces all
	// the root's tables with one new full table, provided that streams have changed since. 0 means
	// DefaultRewrite.
	//
	// Rewriting removes the old entries of deleted streams from the store. Those entries still
	// contain deleted data, because a stream's digest holds up to 63 of its bytes in clear text.
	Rewrite time.Duration

	// Outdated is called when this node leads a group whose state in the object store is newer than
	// the node's own, or has diverged from it. Either the node's disk was rolled back, or the store
	// was restored. The node must then stop.
	Outdated func(error)
}

// orDefault returns a copy with defaults for the unset fields, or nil if m is nil.
func (m *Manifest) orDefault() *Manifest {
	if m == nil {
		return nil
	}
	filled := *m
	filled.Interval = min(cmp.Or(m.Interval, DefaultInterval), MaxInterval)
	filled.Grace = cmp.Or(m.Grace, DefaultGrace)
	filled.Rewrite = cmp.Or(m.Rewrite, DefaultRewrite)
	return &filled
}

// published is what a group's leader tracks after it has claimed the group's root (see
// rootClaimer): the root in the object store, when the next checkpoint is due, and which objects
// are waiting for deletion. It is valid for one term.
type published struct {
	writer   *manifest.Writer
	term     uint64
	root     manifest.Root
	metadata uint64      // version of the metadata entries in the root (see Cut.MetadataVersion)
	base     stream.Base // the checkpoint that the next, incremental one builds on
	// current means that this leader wrote the root or found it up to date, so the root names no
	// uncommitted stream data.
	current bool

	due time.Time // the latest start of the next checkpoint
	// periodic means that due is an interval after the last checkpoint, so the next one may start
	// early (see pace.start).
	periodic  bool
	staggered bool // a checkpoint has started early
	failures  int  // checkpoints that have failed in a row
	// postponed means that the last checkpoint has left out a rewrite, which is due once the node
	// has no long job.
	postponed bool

	begun   int    // number of checkpoints that have begun
	sampled uint64 // applied log index at which hasRottenTable last read the tables
	// done and doneFull are the values of begun for the last successful checkpoint and the last
	// successful full one.
	done, doneFull int

	// unproposed holds the keys of the running checkpoint's table and metadata objects, which are
	// never proposed to Raft.
	unproposed []string
	unneeded   map[string]unneededObject // unreferenced objects by key, except those in pins.kept
	pins       *backupPins

	waiting  int64     // the manifest.Root.Waiting of the next root
	firstDue time.Time // end of the grace period that this term's first checkpoint began, or zero
}

// unneededObject is an object that neither the state nor the root needs.
type unneededObject struct {
	deleteAt time.Time
	// requested is the value of backupPins.requested when the root had dropped the object. Later
	// backups copy later roots, and so cannot need it.
	requested int
	postponed string // why deleteAt was moved beyond the grace period, or ""
}

// postpone delays the deletion of an object in p.unneeded, which is then overdue.
func (p *published) postpone(key string, deleteAt time.Time, cause string) {
	if object, waiting := p.unneeded[key]; waiting {
		object.deleteAt, object.postponed = deleteAt, cause
		p.unneeded[key] = object
	}
}

// reschedule sets the time at which an object in p.unneeded may be deleted.
func (p *published) reschedule(key string, deleteAt time.Time) {
	if object, waiting := p.unneeded[key]; waiting {
		object.deleteAt = deleteAt
		p.unneeded[key] = object
	}
}

// retry makes the next checkpoint due after a backoff, unless it is due sooner. Call it when a
// checkpoint has failed.
func (p *published) retry() {
	p.failures++
	pause := backoff.Schedule{}.Pause(p.failures)
	p.due, p.periodic = earlier(p.due, time.Now().Add(pause)), false
}

// checkpointPoll is how often a checkpoint checks whether it may start: after a split, or while the
// node has too many long jobs.
const checkpointPoll = time.Second

// poll makes the next checkpoint due soon. Call it when a checkpoint has to wait.
func (p *published) poll() { p.due, p.periodic = time.Now().Add(checkpointPoll), false }

// abandon is like retry, for a checkpoint that has not tried to write its root. No root names its
// tables, so they may be deleted at the given time.
func (p *published) abandon(deleteAt time.Time) {
	for _, key := range p.unproposed {
		p.release(key, deleteAt)
	}
	p.unproposed = nil
	p.retry()
}

// advance records that a new root was written from cut, a frozen view of the group's state. It also
// schedules these objects for deletion at the time deleteAt:
//   - the given garbage, which the cut must list;
//   - the objects that hold the tables or metadata entries of the previous root, or that the
//     checkpoint has replaced.
//
// One object can hold both a table and stream bytes, and a new root can reuse older tables. So
// advance skips any of these objects that the new root or a stream in the cut still needs.
func (p *published) advance(root manifest.Root, cut *stream.Cut, garbage []uint64, deleteAt time.Time) {
	old := p.root.Keys()
	p.root, p.metadata, p.base, p.current = root, cut.MetadataVersion(), cut.Next(), true
	named := root.Keys()
	for _, object := range garbage {
		old = append(old, coldobject.Of(root.Group, object).Key())
	}
	for _, key := range append(old, p.unproposed...) {
		if id, ok := coldobject.ParseKey(key); !slices.Contains(named, key) && !(ok && cut.Refers(id.In(root.Group))) {
			p.release(key, deleteAt)
		}
	}
	p.unproposed = nil
	if invariants.Enabled {
		for _, key := range named {
			_, released := p.unneeded[key]
			invariants.Check(!released && !p.pins.keeps(key), "a new root names no object that is scheduled for deletion")
		}
	}
}

// releaseGarbage schedules the deletion of the given garbage, which the cut must list.
//
// Call it instead of advance when a checkpoint finds that no stream has changed, and so writes no
// new root. The stored root then describes the same streams as the cut, so none of the root's
// streams has bytes in a garbage object. But such an object may still hold one of the root's
// tables. releaseGarbage skips those objects.
func (p *published) releaseGarbage(garbage []uint64, deleteAt time.Time) {
	named := p.root.Keys()
	for _, object := range garbage {
		if key := coldobject.Of(p.root.Group, object).Key(); !slices.Contains(named, key) {
			p.release(key, deleteAt)
		}
	}
}

// orphan schedules the deletion of an object that looks like an orphan, because the group's state
// does not know it.
//
// It does nothing if the object holds tables or metadata entries of the root, or of the running
// checkpoint. An object without stream bytes is never committed through Raft, so the state does not
// know it even while a root needs it.
func (p *published) orphan(key string, deleteAt time.Time) {
	if !slices.Contains(p.root.Keys(), key) && !slices.Contains(p.unproposed, key) {
		p.release(key, deleteAt)
	}
}

func (p *published) release(key string, deleteAt time.Time) {
	if _, ok := p.unneeded[key]; !ok && !p.pins.keeps(key) {
		p.unneeded[key] = unneededObject{deleteAt: deleteAt, requested: p.pins.requested}
	}
}

// tablesOf returns the objects that hold a root's tables.
func tablesOf(r *manifest.Root) (objects []uint64) {
	for _, key := range r.Keys() {
		if id, ok := coldobject.ParseKey(key); ok {
			objects = append(objects, id.Object)
		}
	}
	return objects
}

// dueObjects is published.deletable for the group's current backups. The root must be claimed.
func (r *replica) dueObjects(limit int) []string {
	r.pinned()
	return r.published.deletable(time.Now(), limit)
}

// deletable returns up to limit keys of objects whose grace period has ended and that no backup
// needs. It moves those that a backup needs to p.pins, so that later calls skip them.
func (p *published) deletable(now time.Time, limit int) (keys []string) {
	for key, object := range p.pins.takeChanged() {
		p.unneeded[key] = unneededObject{deleteAt: now, requested: object.requested}
	}
	before := len(p.unneeded)
	for key, object := range p.unneeded {
		if len(keys) == limit {
			break
		}
		if now.Before(object.deleteAt) {
			continue
		}
		kept := p.pins.keep(key, object.requested)
		if kept {
			delete(p.unneeded, key)
		} else {
			keys = append(keys, key)
		}
	}
	if len(p.unneeded) < before/2 {
		// A map never shrinks, and iterating costs time in proportion to its capacity.
		p.unneeded = maps.Collect(maps.All(p.unneeded))
	}
	return keys
}
