package subscription

import (
	"maps"
	"time"

	"ursula/core/subscription/wake"
)

// shortlist is the streams that are read when the holder of a lease asks for work: those that were pending, running or finished
// the last time, and those whose stream or link has changed since. It belongs to the scheduler's goroutine.
type shortlist struct {
	wakeID  string
	paths   map[string]uint64 // with the number of their last change
	changes uint64
	bytes   int64     // memory of the paths
	scanned time.Time // when all links were read; the list is incomplete before
}

// rescan is the time after which all links are read again, for changes that another node has made and not handed over.
const rescan = 10 * time.Second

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
		l.bytes += pathMemory(path)
	}
	l.changes++
	if l.paths[path] = l.changes; len(l.paths) > s.options.Limits.Links+maxPaths {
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
	list    *shortlist        // nil if another node drives the subscription
	paths   map[string]uint64 // of the list
	all     bool              // all links have to be read
	backlog backlog
	dirty   dirty
	stalled bool
}

// survey begins a request for work. It includes all reports before the call.
func (m *Manager) survey(head wake.Subscription) (v survey) {
	v.all = true
	m.tell(func(s *scheduler) {
		s.collect()
		s.hints.Unmute()
		e := s.entries[head.ID]
		if e == nil || !s.leads(e) {
			return
		}
		v.backlog, v.stalled = e.backlog, e.stalled
		v.dirty.merge(e.judging)
		v.dirty.merge(e.dirty)
		if e.shortlist == nil || e.shortlist.wakeID != head.WakeID {
			e.shortlist = &shortlist{wakeID: head.WakeID, paths: make(map[string]uint64)}
			for path := range v.dirty.paths {
				s.shortlist(e, path)
			}
		}
		if v.list = e.shortlist; v.list != nil {
			v.paths, v.all = maps.Clone(v.list.paths), time.Since(v.list.scanned) > rescan
		}
		if v.all {
			e.refile = true
			s.review(e)
		}
	})
	return v
}

// surveyed ends a request for work that was committed. Of the streams that have not changed meanwhile, only those in keep stay on
// the shortlist. Unless streams may wait for a link, none stays dirty by name, so the next request need not read them.
func (m *Manager) surveyed(id string, v survey, keep map[string]bool, waiting bool) {
	m.tell(func(s *scheduler) {
		e := s.entry(id)
		if l := e.shortlist; l != nil && l == v.list {
			e.dirty.widen(linked)
			for path, change := range v.paths {
				if l.paths[path] != change {
					continue
				}
				if !waiting {
					e.dirty.remove(path)
				}
				if !keep[path] {
					delete(l.paths, path)
					l.bytes -= pathMemory(path)
				}
			}
			for path := range keep {
				if _, known := l.paths[path]; !known {
					s.shortlist(e, path)
				}
			}
			if v.all {
				l.scanned = time.Now()
			}
			s.limitWaiting(e)
		}
		if waiting || !e.leased {
			s.review(e)
		}
	})
}
