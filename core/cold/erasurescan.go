package cold

import (
	"context"
	"maps"
	"slices"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/compaction"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// maxScanned is the maximum number of objects that one job scans.
const maxScanned = 64

// erasureScan holds the progress and results of the search of a group's cold objects for deleted
// bytes, so that compaction can remove them. It runs once a day, and normally covers a subset of
// the objects (see erasureSchedule).
type erasureScan struct {
	day   int64    // day of the last erasure scan, in days since 1970; 0 before the first
	term  uint64   // term in which the last erasure scan began
	left  []uint64 // objects still to scan today
	marks compaction.Marks
	// failed are the objects whose reads have failed without proof of damage. They are left out
	// until the other work is done.
	failed []uint64
	// blocked are the objects that may have deleted bytes, and that compaction could not rewrite.
	// Lost objects are on the list of damage instead.
	blocked map[uint64]blockage
	missed  outage // the next erasure scan also covers the windows that began in it
	all     bool   // the next erasure scan covers all objects, not only that day's subset
	// clean means that the erasure scan is done, and compaction has no readable stale object left
	// to copy live bytes from.
	clean bool
}

// blockage says since when, and why, compaction cannot rewrite an object.
type blockage struct {
	since time.Time
	err   error
}

// block records that an object cannot be rewritten.
func (e *erasureScan) block(object uint64, err error) {
	if e.blocked == nil {
		e.blocked = make(map[uint64]blockage)
	}
	b, known := e.blocked[object]
	if !known {
		b.since = time.Now()
	}
	e.blocked[object] = blockage{b.since, err}
}

// outage is a range of days, both included, on which a group may have had no leader. The zero value
// means none.
type outage struct{ from, to int64 }

// due reports whether a new search of the group's objects for deleted bytes should start. That is
// the case if a new day has begun since the last search, or after scanAll or scanMissed. The
// first search does not depend on this method; it starts with the group's first compaction.
func (e *erasureScan) due(now time.Time) bool {
	return e.all || e.missed != outage{} || e.day != 0 && e.day != dayOf(now)
}

// scanMissed is like scanAll, for the objects whose windows began during an outage.
func (r *replica) scanMissed(o outage) {
	r.compaction.erasureScan.missed, r.compaction.due = o, time.Time{}
}

// scanAll schedules a search for deleted bytes in all of the group's objects. The search starts
// as soon as this node leads the group.
func (r *replica) scanAll() { r.compaction.erasureScan.all, r.compaction.due = true, time.Time{} }

// tables returns the cold objects that hold the tables of the group's latest checkpoint. It returns
// nil if this node has not claimed the root that describes that checkpoint (see rootClaimer).
func (r *replica) tables() []uint64 {
	if r.published == nil {
		return nil
	}
	return tablesOf(&r.published.root)
}

// firstDay returns the day on which the oldest window began that the given day's erasure scan
// covers.
func (e *erasureScan) firstDay(s erasureSchedule, day int64, term uint64) int64 {
	first := day - s.window + 1
	if e.day != 0 && e.term == term {
		// No other leader has covered the days in between, on which the store may have failed.
		first = min(first, e.day+1)
	}
	if e.missed != (outage{}) && day <= e.missed.to+maxWindowDays {
		// After that window, another leader has caught up.
		first = min(first, e.missed.from)
	}
	return first
}

// beginErasureScan selects the objects to search for deleted bytes today, unless that is done.
func (r *replica) beginErasureScan(s erasureSchedule, now time.Time, state *stream.Snapshot) {
	e, day, term := &r.compaction.erasureScan, dayOf(now), r.Term()
	if day == e.day && !e.due(now) {
		return
	}
	e.retry()
	first := e.firstDay(s, day, term)
	objects := append(state.Objects(), r.tables()...)
	slices.Sort(objects)
	unfinished := e.left // sorted; objects left over from an earlier day stay selected
	e.left = slices.DeleteFunc(slices.Compact(objects), func(object uint64) bool {
		_, late := slices.BinarySearch(unfinished, object)
		return !e.all && !late && day-s.phase(coldobject.Of(r.ID(), object), day) < first
	})
	e.day, e.term, e.missed, e.all, e.clean = day, term, outage{}, false, false
	// Retry unreadable objects, which may have been repaired.
	e.marks.Unreadable = make(map[uint64]bool)
	stale := make(map[uint64]bool)
	maps.Copy(stale, e.marks.Stale)
	maps.DeleteFunc(stale, func(object uint64, _ bool) bool { return state.ObjectSize(object) == 0 })
	e.marks.Stale = stale
	maps.DeleteFunc(e.blocked, func(object uint64, _ blockage) bool { return state.ObjectSize(object) == 0 })
}

// postpone leaves an object out, because it cannot be read now.
func (e *erasureScan) postpone(object uint64) {
	e.failed = append(e.failed, object)
	e.left = slices.DeleteFunc(e.left, func(other uint64) bool { return other == object })
}

// retry requeues the postponed objects, and reports whether there were any.
func (e *erasureScan) retry() bool {
	failed := len(e.failed) > 0
	e.left, e.failed = slices.Compact(slices.Sorted(slices.Values(append(e.left, e.failed...)))), nil
	return failed
}

// planning returns the marks for a compaction's plan, which must skip the postponed objects.
func (e *erasureScan) planning() compaction.Marks {
	marks := e.marks
	marks.Unreadable = maps.Clone(marks.Unreadable)
	for _, object := range e.failed {
		marks.Unreadable[object] = true
	}
	return marks
}

// scanBatch checks the next batch of objects, releases l, and records which of
// them are stale. An object is stale if it holds deleted or trimmed bytes, or if it holds a table
// that the root no longer references.
func (c *compactor) scanBatch(ctx context.Context, r *replica, l frozenGroup) {
	tables, from := r.tables(), source{c.store, r.ID()}
	objects := r.compaction.erasureScan.left[:min(len(r.compaction.erasureScan.left), maxScanned)]
	var stale, lost []uint64
	err := r.jobs.call(func() error {
		defer l.pin.Release()
		defer l.state.Release()
		ctx, job := c.pace.begin(objstore.ReadOnce(ctx), pacer.Compaction, compaction.MaxBytes)
		defer job.End()
		needs := &stream.Needs{Snapshot: l.state}
		for _, object := range objects {
			job.Yield()
			index, err := from.index(ctx, object, l.state.ObjectSize(object))
			if err != nil && !manifest.IsLost(err) {
				return &unreadable{object, err}
			}
			if err != nil {
				c.reader.report(err)
				lost = append(lost, object)
			} else if isStale(job, index, needs, object, slices.Contains(tables, object)) {
				stale = append(stale, object)
			}
		}
		return l.state.Err()
	})
	if err != nil {
		c.pauseCompaction(ctx, r, err)
		return
	}
	r.compaction.erasureScan.left = r.compaction.erasureScan.left[len(objects):]
	for _, object := range objects {
		if !slices.Contains(stale, object) {
			delete(r.compaction.erasureScan.blocked, object)
		}
	}
	for _, object := range lost {
		r.compaction.erasureScan.marks.Unreadable[object] = true
		if slices.Contains(tables, object) {
			r.dropTables()
		}
	}
	for _, object := range stale {
		r.compaction.erasureScan.marks.Stale[object] = true
		r.rewriteTables = r.rewriteTables || slices.Contains(tables, object)
	}
}

// isStale reports whether an object holds deleted or trimmed bytes, or a checkpoint table that is
// no longer in use. Only the root knows which tables are in use; the group's state does not. So the
// caller sets hasTable if the current root references a table in this object.
func isStale(job *pacer.Job, index *coldobject.Index, needs *stream.Needs, object uint64, hasTable bool) bool {
	var bytes int64
	for _, e := range index.Entries() {
		if e.Name != tableName {
			bytes += int64(e.To - e.From)
		} else if !hasTable {
			return true
		}
	}
	if needs.LiveIn(object).Bytes == bytes { // the usual case, which needs no lookup of a stream
		return false
	}
	return slices.ContainsFunc(index.Entries(), func(e coldobject.Entry) bool {
		job.Yield()
		return e.Name != tableName && !needs.From(e.Name, e.ID, e.From)
	})
}
