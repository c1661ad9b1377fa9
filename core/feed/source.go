package feed

import (
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/stream"
)

// Limits of a source.
const (
	maxSessions = 1024
	// maxKeys limits the keys of all sessions together. A session that exceeds it follows
	// everything.
	maxKeys           = 1 << 19
	maxSessionChanges = 1 << 15 // limit on a session's pending changes; beyond it, it is closed
	maxChanges        = 1 << 18 // limit on the pending changes of all sessions together
	sessionTimeout    = 10 * time.Second
)

// Replica is how far one of this node's replicas has applied its group's log. The numbers are log
// indexes.
type Replica struct {
	Group uint32
	Leads bool
	// Restored is the index of the last Raft snapshot that replaced the state: entries up to it
	// were not published.
	Restored uint64
	Begun    uint64 // no later entry has been published
	Applied  uint64 // all entries up to it have been published
}

// source records the changes of this node's replicas for the processes that follow them, in one
// session for each process. It sends nothing by itself but nudges.
type source struct {
	any atomic.Bool // there is a session

	mu       sync.Mutex
	sessions map[string]*session // by process
	table    table[*session]
	changes  int // number of changes in all sessions
}

type session struct {
	process string
	id      uint64
	used    time.Time
	keys    map[Key]struct{}
	begun   map[uint32]uint64 // by group: all later entries are recorded
	changes map[changeKey]stream.Event
	nudged  bool // a nudge was sent since the last answer
}

// changeKey keeps a deletion apart from the creation that follows it, for those who follow
// Deletions. The same goes for a change of attributes.
type changeKey struct {
	name             stream.Name
	gone, attributes bool
}

// record notes events in the sessions that follow them. It returns the processes that should sync
// now.
func (s *source) record(events []stream.Event) (nudge []string) {
	if !s.any.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var full []*session
	for i := range events {
		e := &events[i]
		s.table.match(e, func(to *session, by Key) {
			k := changeKey{e.Name, e.Gone, e.Attributes}
			switch old, ok := to.changes[k]; {
			case !ok && (len(to.changes) >= maxSessionChanges || s.changes >= maxChanges):
				full = append(full, to)
			case !ok:
				s.changes++
				fallthrough
			case Supersedes(e, &old): // after a split, two groups report the name
				to.changes[k] = withoutData(e)
			}
			if by%kinds != kindWatch && !to.nudged {
				to.nudged, nudge = true, append(nudge, to.process)
			}
		})
	}
	for _, to := range full {
		s.close(to)
	}
	return nudge
}

// answer serves a sync. The order matters: the keys are in force before the replicas' positions are
// read, and the changes are taken after that, so they include everything up to these positions.
func (s *source) answer(process string, r *request, replicas func() []Replica) (a answer) {
	to := s.update(process, r)
	if to == nil {
		return a
	}
	positions := replicas()
	s.mu.Lock()
	defer s.mu.Unlock()
	a.known = s.sessions[process] == to
	if !a.known {
		return a
	}
	for _, p := range positions {
		if _, ok := to.begun[p.Group]; !ok {
			to.begun[p.Group] = p.Begun
		}
		if p.Leads {
			a.spans = append(a.spans, span{p.Group, max(to.begun[p.Group], p.Restored), p.Applied})
		}
	}
	for _, e := range to.changes {
		a.changes = append(a.changes, e)
	}
	s.changes -= len(to.changes)
	to.changes, to.nudged = make(map[changeKey]stream.Event), false
	return a
}

// update applies a request to its session. It returns nil if there is no such session, or a new one
// would exceed maxSessions.
func (s *source) update(process string, r *request) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	to := s.sessions[process]
	if r.open && (to != nil || len(s.sessions) < maxSessions) {
		s.close(to)
		to = &session{
			process: process, id: r.session,
			keys: make(map[Key]struct{}), begun: make(map[uint32]uint64), changes: make(map[changeKey]stream.Event),
		}
		s.sessions[process] = to
		s.any.Store(true)
	}
	if to == nil || to.id != r.session {
		return nil
	}
	to.used = time.Now()
	for _, k := range r.remove {
		s.follow(to, k, false)
	}
	if _, all := to.keys[everything]; all || s.table.len()+len(r.add) > maxKeys {
		s.unfollowAll(to)
		r.add = []Key{everything}
	}
	for _, k := range r.add {
		s.follow(to, k, true)
	}
	return to
}

// follow adds or removes a key; s.mu is held.
func (s *source) follow(to *session, k Key, on bool) {
	switch _, has := to.keys[k]; {
	case on && !has:
		to.keys[k] = struct{}{}
		s.table.add(k, to)
	case has && !on:
		delete(to.keys, k)
		s.table.remove(k, to)
	}
}

func (s *source) unfollowAll(to *session) {
	for k := range to.keys {
		s.follow(to, k, false)
	}
}

// close forgets a session, unless it is nil or closed; s.mu is held. Its process finds out at the
// next sync.
func (s *source) close(to *session) {
	if to == nil || s.sessions[to.process] != to {
		return
	}
	s.unfollowAll(to)
	s.changes -= len(to.changes)
	delete(s.sessions, to.process)
	s.any.Store(len(s.sessions) > 0)
}

// expire closes the sessions of processes that no longer sync.
func (s *source) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, to := range s.sessions {
		if time.Since(to.used) > sessionTimeout {
			s.close(to)
		}
	}
}
