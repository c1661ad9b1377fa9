package subscription

import (
	"maps"
	"time"

	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// shortlist is the streams that matter when the holder of a lease asks for work: those that were
// pending, running or finished the last time, and those whose stream or link has changed since. It
// belongs to the scheduler's goroutine.
type shortlist struct {
	wakeID  string
	paths   map[string]candidate
	changes uint64
	bytes   int64        // memory of the paths
	rescan  time.Time    // when all links are read again; zero while the list is incomplete
	lead    state.Ranked // see state.Order
}

// candidate is a stream on a shortlist.
type candidate struct {
	change uint64     // the number of its last change
	rank   state.Rank // zero unless it was pending when it was read, and has not changed since
}

// rescanAfter returns the pause after a scan of all links, which finds the changes that another
// node has made and not handed over. It grows with the scan's time, so that a slow server is not
// kept busy by scans.
func rescanAfter(took time.Duration) time.Duration { return min(max(10*time.Second, 10*took), patrol) }

func (l *shortlist) memory() int64 {
	if l == nil {
		return 0
	}
	return l.bytes
}

// shortlist records a change of a stream or its link.
func (s *scheduler) shortlist(e *entry, path string) {
	l := e.shortlist
	if l == nil {
		return
	}
	if _, known := l.paths[path]; !known {
		l.bytes += state.PathMemory(path)
	}
	l.changes++
	l.paths[path] = candidate{change: l.changes}
	if len(l.paths) > s.options.Limits.Links+state.MaxPaths {
		e.shortlist = nil
	}
}

// shortlistLinks records the links of a commit.
func (s *scheduler) shortlistLinks(id string, staged map[string]*wake.Link) {
	e := s.entries[id]
	if e == nil {
		return
	}
	for path, link := range staged {
		if link != nil {
			s.shortlist(e, path)
		}
	}
	s.limitWaiting(e)
}

// survey is what the scheduler knew when a request for work began. The streams are read afterwards.
type survey struct {
	began   time.Time
	list    *shortlist           // nil if another node drives the subscription
	paths   map[string]candidate // copy of list.paths
	lead    state.Ranked         // copy of list.lead
	all     bool                 // all links have to be read
	backlog state.Backlog
	dirty   state.Dirty
	stalled bool
}

// survey begins a request for work. It includes all reports before the call.
func (x *inbox) survey(head wake.Subscription) (v survey) {
	v.began, v.all = time.Now(), true
	x.call(func(s *scheduler) {
		s.collect()
		s.hints.Unmute()
		e := s.entries[head.ID]
		if e == nil || !s.leads(e) {
			return
		}
		v.backlog, v.stalled = e.backlog, e.stalled
		v.dirty.Merge(e.checking)
		v.dirty.Merge(e.dirty)
		if e.shortlist == nil || e.shortlist.wakeID != head.WakeID {
			e.shortlist = &shortlist{wakeID: head.WakeID, paths: make(map[string]candidate)}
			for path := range v.dirty.Paths {
				s.shortlist(e, path)
			}
		}
		v.list = e.shortlist
		if v.list != nil {
			v.paths, v.lead, v.all = maps.Clone(v.list.paths), v.list.lead, v.began.After(v.list.rescan)
			if v.all && !v.list.rescan.IsZero() {
				// A scan that times out must not fail each request.
				v.list.rescan = v.began.Add(patrol)
			}
		}
		if v.all {
			e.stalePatterns = true
			s.recheck(e)
		}
	})
	return v
}

// narrow leaves out the unchanged streams that cannot be in the list, because enough others come
// first. So a list costs the same however many streams are pending. The request may change the rank
// of those that it names.
func (v *survey) narrow(named state.Dirty, now int64) {
	if v.all || len(v.paths) <= MaxListed {
		return
	}
	due := make([]state.Ranked, 0, len(v.paths))
	needed := make(map[string]candidate, MaxListed)
	for path, c := range v.paths {
		switch _, is := named.Paths[path]; {
		case is || c.rank == state.Rank{}:
			needed[path] = c
		case c.rank.Due(now):
			due = append(due, state.Ranked{Path: path, Rank: c.rank})
		}
	}
	for _, p := range state.Order(due, v.lead, now) {
		needed[p.Path] = v.paths[p.Path]
	}
	v.paths = needed
}

// endSurvey ends a request for work that was committed. Of the streams that it has read and that
// have not changed meanwhile, only those in keep stay on the shortlist. Unless streams may wait for
// a link, none stays dirty by name, so the next request need not read them.
func (x *inbox) endSurvey(id string, v survey, keep map[string]state.Rank, waiting bool) {
	x.call(func(s *scheduler) {
		e := s.entry(id)
		if l := e.shortlist; l != nil && l == v.list {
			l.lead = v.lead
			e.dirty.Widen(state.Linked)
			for path, c := range v.paths {
				if l.paths[path].change != c.change {
					continue
				}
				if !waiting {
					e.dirty.Remove(path)
					e.uninspected.Remove(path)
				}
				if t, kept := keep[path]; kept {
					l.paths[path] = candidate{c.change, t}
				} else {
					delete(l.paths, path)
					l.bytes -= state.PathMemory(path)
				}
			}
			for path, t := range keep {
				if _, known := l.paths[path]; !known {
					s.shortlist(e, path)
					l.paths[path] = candidate{l.changes, t}
				}
			}
			if v.all {
				e.uninspected.Scope = state.Named
				l.rescan = time.Now().Add(rescanAfter(time.Since(v.began)))
			}
			s.limitWaiting(e)
		}
		if waiting || !e.leased {
			s.recheck(e)
		}
	})
}
