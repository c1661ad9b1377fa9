package streamcopy

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/client"
)

const (
	// maxFollowed bounds the streams that a job remembers.
	maxFollowed = 100_000

	// longestRetry is the longest pause before a stream that has failed is tried again.
	longestRetry = 10 * time.Second

	// Without a listing that shows changes, each pass polls the streams that have changed in the
	// last activePasses, and idlePolls of the others in turn.
	activePasses = 60
	idlePolls    = 100

	// checkEvery is the least number of passes between two checks of everything about one stream.
	checkEvery = 10
)

var errTooMany = failure{fmt.Errorf("a run follows at most %d streams: give each run a part of them", maxFollowed)}

// schedule decides which streams a pass reconciles. Its methods may be called concurrently.
type schedule struct {
	retry backoff.Schedule
	open  func(name string) (*transfer, error)
	used  atomic.Bool // there has been an entry

	mu       sync.Mutex
	entries  map[string]*entry
	order    []*entry // polling order; may contain dropped entries
	turn     int      // index in order of the next idle stream
	pass     int
	listing  int  // number of the newest one
	current  bool // no listing is needed
	watching bool // changes are reported without a listing
}

// entry is a stream in the schedule. While it is busy, its transfer belongs to a worker.
type entry struct {
	*transfer
	listed  client.Listed // latest listing entry; zero if the stream has to be polled
	listing int           // last listing that had the stream; 0 if the newest one did not

	changed, busy, dropped bool
	visited                bool
	version                string // the source's version after the last visit
	// active and checked are the passes in which the stream last changed, and in which everything
	// was checked.
	active, checked int
	failure         string // error of the last visit
	temporary, over bool   // the failure is temporary; no further pass is needed for it
	retry           backoff.Cooldown
}

// visit is a reconciliation that is due.
type visit struct {
	*entry
	depth depth
}

func newSchedule(interval time.Duration, open func(string) (*transfer, error)) *schedule {
	return &schedule{retry: backoff.Schedule{First: interval, Longest: longestRetry}, open: open, entries: make(map[string]*entry)}
}

func (s *schedule) entry(name string) (*entry, error) {
	if e := s.entries[name]; e != nil {
		return e, nil
	}
	if len(s.entries) == maxFollowed {
		return nil, errTooMany
	}
	t, err := s.open(name)
	if err != nil {
		return nil, err
	}
	e := &entry{transfer: t, changed: true, retry: backoff.Cooldown{Schedule: s.retry}}
	s.entries[name], s.order = e, append(s.order, e)
	s.used.Store(true)
	return e, nil
}

func (s *schedule) add(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.entry(name)
	return err
}

// beginListing reports whether a listing is needed. If so, the caller calls listed for each stream,
// and then endListing.
func (s *schedule) beginListing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current {
		return false
	}
	s.listing, s.current = s.listing+1, true
	return true
}

// listed records the state of a stream that exists.
func (s *schedule) listed(l listed) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, err := s.entry(l.name)
	if err == nil {
		e.changed = e.changed || e.listed != l.state || e.listing == 0
		e.listed, e.listing = l.state, s.listing
	}
	return err
}

// unlisted records a stream that may have been deleted.
func (s *schedule) unlisted(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[name]; e != nil {
		e.changed, e.listing = true, 0
	}
}

// endListing ends a listing. growing says that a later one may have other streams.
func (s *schedule) endListing(complete, growing bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = s.current && complete && (s.watching || !growing)
	for _, e := range s.entries {
		if complete && e.listing != 0 && e.listing != s.listing {
			e.changed, e.listing = true, 0
		}
	}
}

// setWatching says whether changes are reported. One more listing finds the deletions before the
// first report.
func (s *schedule) setWatching(watching bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watching != watching {
		s.watching, s.current = watching, false
	}
}

// due returns the visits of a new pass. The caller ends each with done or drop.
func (s *schedule) due(now time.Time) (visits []visit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pass++
	s.order = slices.DeleteFunc(s.order, func(e *entry) bool { return e.dropped })
	start := func(e *entry, d depth) {
		if d == everything || s.pass-e.checked >= checkEvery {
			d, e.checked = everything, s.pass
		}
		e.changed, e.busy = false, true
		visits = append(visits, visit{e, d})
	}
	// Listings show neither attributes nor the destination, so each pass checks one idle stream.
	var stalest *entry
	polls, first := idlePolls, s.turn
	for i := range s.order {
		index := (first + i) % len(s.order)
		e := s.order[index]
		switch polled := e.listed == (client.Listed{}); {
		case e.busy || e.retry.Paused(now):
		case e.failure == "" && !e.dest.renewAt.IsZero() && now.After(e.dest.renewAt):
			start(e, everything)
		case e.changed, e.failure != "" && (!e.over || !e.begun && !polled), polled && s.pass-e.active < activePasses:
			start(e, changes)
		case polled && polls > 0:
			polls, s.turn = polls-1, index+1
			start(e, changes)
		case !polled && s.pass-e.checked >= checkEvery && (stalest == nil || e.checked < stalest.checked):
			stalest = e
		}
	}
	if stalest != nil {
		start(stalest, everything)
	}
	return visits
}

// done records the result of a visit.
func (s *schedule) done(e *entry, err error, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !e.visited {
		e.active = s.pass - activePasses // most streams of a large job are idle
	} else if e.version != e.settled {
		e.active = s.pass
	}
	e.busy, e.visited, e.version, e.temporary, e.over = false, true, e.settled, isTemporary(err), e.ended(err)
	if err == nil {
		e.failure = ""
		e.retry.Succeed()
		return
	}
	e.failure = err.Error()
	if !e.over || !e.begun {
		e.retry.Fail(now)
	}
}

// drop forgets a stream after its visit, unless it has changed in the meantime.
func (s *schedule) drop(e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.dropped = !e.changed
	if e.dropped {
		delete(s.entries, e.to.name)
	}
	return e.dropped
}

// count returns how many streams have not caught up yet but are expected to, how many others fail,
// and how many need more passes.
func (s *schedule) count() (pending, failing, open int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		switch {
		case !e.visited || e.temporary:
			pending++
		case e.failure != "":
			failing++
		}
		if !e.over {
			open++
		}
	}
	return pending, failing, open
}

// take returns the transfer of a stream for the last pass, and forgets it.
func (s *schedule) take(name string) (*transfer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[name]; e != nil {
		delete(s.entries, name)
		return e.transfer, nil
	}
	return s.open(name)
}

// takeAll is take for all remaining streams.
func (s *schedule) takeAll() (all []*transfer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.order {
		if s.entries[e.to.name] == e {
			all = append(all, e.transfer)
		}
	}
	clear(s.entries)
	return all
}
