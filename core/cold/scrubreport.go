package cold

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// ScrubReport says how far the scrub of a group is, and what still holds deleted bytes after it.
type ScrubReport struct {
	Group   uint32
	Done    bool
	Waiting string // what it waits for, until it is done

	Forked  Sample   // deleted or trimmed streams whose bytes forks keep
	Expired Sample   // streams in their grace period
	Damaged Sample   // keys of objects that cannot be read, and so not be rewritten
	Backups []string // names of the backups that keep objects with deleted bytes
	Lent    int      // references of other groups to its objects; if those return some, another scrub deletes more

	ticket uint64
}

// Sample is a count with the first few names.
type Sample struct {
	Count int
	Names []string
}

// maxSample bounds the names of a Sample.
const maxSample = 5

func (s *Sample) add(name string) {
	if s.Count++; len(s.Names) < maxSample {
		s.Names = append(s.Names, name)
	}
}

func (r *ScrubReport) describe(state *stream.Snapshot, unreadable map[uint64]bool) {
	r.Forked, r.Expired, r.Damaged, r.Lent = Sample{}, Sample{}, Sample{}, state.Lent()
	state.EachRetained(func(name stream.Name, why stream.Retention) {
		if why == stream.ForForks {
			r.Forked.add(string(name))
		} else {
			r.Expired.add(string(name))
		}
	})
	for _, object := range slices.Sorted(maps.Keys(unreadable)) {
		if state.ObjectSize(object) != 0 {
			r.Damaged.add(coldobject.Of(r.Group, object).Key())
		}
	}
}

// blame adds the backups that keep any of some objects.
func (r *ScrubReport) blame(pins backupPins, keys []string) {
	for _, n := range pins.notes {
		if !slices.Contains(r.Backups, n.Name) && slices.ContainsFunc(keys, func(key string) bool { return pins.keptBy(n, key) }) {
			r.Backups = append(slices.Clip(r.Backups), n.Name)
		}
	}
}

// withDeletedBytes returns the keys of the objects that have bytes which a state does not need. A damaged object may have any.
func withDeletedBytes(ctx context.Context, from source, keys []string, state *stream.Snapshot) (found []string, err error) {
	for _, key := range keys {
		id, ok := coldobject.ParseKey(key)
		if !ok {
			continue // metadata entries
		}
		index, err := from.index(objstore.ReadOnce(ctx), id.In(from.group), 0)
		switch {
		case errors.Is(err, objstore.ErrNotFound):
		case err != nil && !lost(err):
			return nil, err
		case err != nil || isStale(index, state, true):
			found = append(found, key)
		}
	}
	return found, nil
}

// scrubLease is how long after the last call of Scrub or Scrubbed a node that becomes a group's leader still starts a scrub.
const scrubLease = time.Minute

// scrubs passes requests for scrubs to the flusher's goroutine, and reports back.
type scrubs struct {
	mu         sync.Mutex
	ticket     uint64 // of the newest request
	until      time.Time
	examineAll bool
	reports    map[uint32]ScrubReport
}

// Scrub asks for the removal of all deleted bytes from the objects of the groups that this node leads, without waiting for the
// grace period of objects. It returns at once, with a ticket for Scrubbed.
func (f *Flusher) Scrub() (ticket uint64) {
	defer f.Kick()
	s := &f.scrubs
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticket++
	s.until = time.Now().Add(scrubLease)
	return s.ticket
}

// Scrubbed returns the reports of the scrubs that began after a ticket was issued, in the order of groups. As long as it is
// called, groups that this node comes to lead are scrubbed, too.
func (f *Flusher) Scrubbed(ticket uint64) (reports []ScrubReport) {
	defer f.Kick()
	s := &f.scrubs
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = time.Now().Add(scrubLease)
	for _, group := range slices.Sorted(maps.Keys(s.reports)) {
		if r := s.reports[group]; r.ticket >= ticket {
			reports = append(reports, r)
		}
	}
	return reports
}

// ExamineAll has all objects of each group examined once this node leads it, and not only those of the day. Call it when the
// node may have missed days. It never waits.
func (f *Flusher) ExamineAll() {
	defer f.Kick()
	f.scrubs.mu.Lock()
	defer f.scrubs.mu.Unlock()
	f.scrubs.examineAll = true
}

// wanted returns the ticket that groups must have been scrubbed for, 0 for none, and whether ExamineAll was called since the
// last time.
func (s *scrubs) wanted(now time.Time) (ticket uint64, examineAll bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.until) {
		ticket = s.ticket
	}
	examineAll, s.examineAll = s.examineAll, false
	return ticket, examineAll
}

func (s *scrubs) note(r ScrubReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reports == nil {
		s.reports = make(map[uint32]ScrubReport)
	}
	s.reports[r.Group] = r
}
