package recovery

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/linear"
)

// state is a stream after a write of the shared workload.
type state = clients.Write

// markers matches the beginning of any record, which is unique in a history.
func markers() *regexp.Regexp { return regexp.MustCompile(`\d{4}\.\d{8}\.\d{5}\|`) }

// marker returns a text that proves that a journal has a state, or "". A write that was sent twice
// may also be in an entry that was discarded. Nodes resend too: an append with producer headers,
// once an election has replaced the leader.
func marker(s *state) string {
	if s.Record != s || s.Attempts != 1 || s.Producer != 0 && s.Took >= time.Second {
		return ""
	}
	return string(markers().Find(s.Body()))
}

// position is the number of bytes up to the end of a record, and 0 for nil.
func position(record *state) int {
	if record == nil {
		return 0
	}
	return int(record.Tail)
}

// common returns the last record that two contents share, or nil.
func common(a, b *state) *state {
	for a != b && a != nil && b != nil {
		if a.Count > b.Count {
			a = a.PreviousRecord()
		} else {
			b = b.PreviousRecord()
		}
	}
	if a != b {
		return nil
	}
	return a
}

// source returns the state that a fork was created from, and otherwise nil.
func source(s *state) *state {
	if s.Life == nil {
		return nil
	}
	return s.Life.Forked
}

// stream is a stream of the workload, with the tokens that servers have issued for it.
type stream struct {
	*clients.Owned
	offsets map[string]*state // states by their end offset
	etags   map[string]*state // states by the ETag of the page that has only their append
}

func newStream(name string) *stream {
	return &stream{Owned: clients.NewOwned(name), offsets: map[string]*state{}, etags: map[string]*state{}}
}

// noteOffset records that a server returned an offset for the end of a state.
func (s *stream) noteOffset(offset string, at *state) error {
	if earlier, ok := s.offsets[offset]; ok && earlier.Record != at.Record {
		return fmt.Errorf("%s: offset %s was issued after %v, and again after %v", s.Name, offset, earlier, at)
	}
	s.offsets[offset] = at
	return nil
}

// noteETag records the ETag of an append's page.
func (s *stream) noteETag(etag string, of *state) error {
	if earlier, ok := s.etags[etag]; etag == "" || ok && earlier != of {
		return fmt.Errorf("%s: the ETag %q of the page of %v is empty, or was issued for other bytes", s.Name, etag, of.Token)
	}
	s.etags[etag] = of
	return nil
}

// facts is what decides whether a recovery may lose a write, or change its offset.
type facts struct {
	safe       bool // the state is known to be in what the next recovery starts from
	deleted    bool // a deletion was sent; applies only to a creation
	generation int  // number of recoveries before the write
	// renewable is set if the record was a stream's last one at a recovery from directories, which
	// may give it a new offset.
	renewable bool
}

// outcomes has, by name, the states in which a stream may be after an action, oldest first.
type outcomes map[string][]*state

// model is all streams of a history.
type model struct {
	session    *clients.Session
	streams    []*stream
	backups    int // created so far
	generation int

	mu    sync.Mutex
	facts map[*state]*facts
}

// of returns the facts of a write.
func (m *model) of(s *state) *facts {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.facts == nil {
		m.facts = map[*state]*facts{}
	}
	if m.facts[s] == nil {
		m.facts[s] = &facts{safe: s.Before == nil}
	}
	return m.facts[s]
}

// note records a write that was sent, and the tokens of its answer.
func (m *model) note(w *state) error {
	m.of(w).generation = m.generation
	if w.Kind == linear.Delete {
		m.of(w.Before.Life).deleted = true
	}
	if w.Offset == "" || w.Life == nil {
		return nil
	}
	s := m.streams[slices.IndexFunc(m.streams, func(s *stream) bool { return s.Name == w.Stream })]
	if err := s.noteOffset(w.Offset, w); err != nil || w.From == "" {
		return err
	}
	return s.noteETag(w.ETag, w)
}

// sourceAtRisk reports whether a fork inherits bytes that may not have survived. The fork may then
// lose these, but not its own, and the recovery must say so. A deleted source is removed with its
// last fork, so a fork that comes back after its own deletion may also find it gone.
func (m *model) sourceAtRisk(s *state) bool {
	from := source(s)
	return from != nil && (!m.of(from).safe || m.of(s.Life).deleted && m.of(from.Life).deleted || m.sourceAtRisk(from))
}

// secureAcknowledged records that everything that was acknowledged survives.
func (m *model) secureAcknowledged() {
	for _, s := range m.streams {
		m.secure(s.Acknowledged())
	}
}

// secureFound records that the writes with the given markers survive, and with them all earlier
// operations on their streams. It returns how many states were not known to survive before.
func (m *model) secureFound(found map[string]bool) (secured int) {
	for _, s := range m.streams {
		for at := s.Acknowledged(); !m.of(at).safe; at = at.Before {
			if found[marker(at)] {
				secured += m.secure(at)
			}
		}
	}
	return secured
}

// keep records that a recovered cluster has a state, and the states that it was forked from.
func (m *model) keep(s *state) {
	var kept []*facts
	for at := s; at != nil; at = source(at) {
		kept = append(kept, m.of(at))
	}
	life := m.of(cmp.Or(s.Life, s))
	m.mu.Lock() // forks share their sources
	defer m.mu.Unlock()
	for _, f := range kept {
		f.safe = true
	}
	life.deleted = false
}

// secure marks a state and those before it as safe.
func (m *model) secure(s *state) (secured int) {
	for ; !m.of(s).safe; s = s.Before {
		m.of(s).safe = true
		secured++
	}
	return secured
}

// outcomes returns the last safe state of each stream, and all later ones.
func (m *model) outcomes() outcomes {
	all := outcomes{}
	for _, s := range m.streams {
		states := []*state{s.Last}
		for at := s.Last; !m.of(at).safe; at = at.Before {
			states = append(states, at.Before)
		}
		slices.Reverse(states)
		all[s.Name] = states
	}
	return all
}

// renew records that a recovery from directories may give the last record of each state a new
// offset.
func (m *model) renew(o outcomes) outcomes {
	for _, states := range o {
		for _, s := range states {
			if s.Record != nil {
				m.of(s.Record).renewable = true
			}
		}
	}
	return o
}
