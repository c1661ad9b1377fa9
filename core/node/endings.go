package node

import (
	"errors"
	"math"
	"slices"
	"sync"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// endings are the streams of a group that the bucket has, and that ended since the checkpoint there. The
// group's leader collects them from its first checkpoint on. A deletion is noted before the client is
// told of it. A stream that the bucket describes wrongly, because clients have cut it or published a snapshot after its
// end, is among them.
type endings struct {
	mu   sync.Mutex
	root struct{ term, applied, newest uint64 } // of the bucket; term 0: not known

	list  []ended // oldest first
	bytes int     // that list takes in a heartbeat, at most
	lost  bool    // list does not have all that ended since the root

	// The rest is about the last cut, which the bucket may not have yet.
	before int    // how many of list ended before it
	newest uint64 // incarnation; later ones are in no checkpoint. 0: nothing is collected
	known  uint64 // the same, but 0 if clients may see streams since that they could not see then
	after  bool   // list does not have all that ended since
}

// ended is an incarnation that clients cannot see any more, or not as the bucket has it.
type ended struct {
	name    stream.Name
	id      uint64
	changed bool
}

// take notes what an entry of the log has ended. most bounds the bytes of the list.
func (e *endings) take(events []stream.Event, most int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range events {
		if events[i].Gone {
			e.add(ended{name: events[i].Name, id: events[i].ID}, most)
		}
	}
}

// change notes a stream that the bucket describes wrongly now, before the client is told.
func (e *endings) change(name stream.Name, id uint64, most int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := (ended{name, id, true}); !slices.Contains(e.list[e.before:], s) {
		e.add(s, most)
	}
}

// add adds to the list; e.mu is held.
func (e *endings) add(s ended, most int) {
	if s.id > e.newest {
		return
	}
	if e.bytes += endedBytes(s.name); e.bytes > most {
		e.list, e.before, e.bytes, e.lost, e.after = nil, 0, 0, true, true
		return
	}
	e.list = append(e.list, s)
}

// endedBytes is what a name takes in a heartbeat, at most: JSON may need six bytes for one.
func endedBytes(name stream.Name) int { return 6*len(name) + 64 }

// begin is called before a cut. Of what ends now nobody knows yet whether the cut has it.
func (e *endings) begin() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.before, e.newest, e.after = len(e.list), math.MaxUint64, false
}

// end is called after a cut.
func (e *endings) end(cut *stream.Cut) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.newest, e.known = cut.Newest(), cut.Newest()
	if cut.Pending {
		e.known = 0
	}
}

// published notes that the bucket has the state of the last cut.
func (e *endings) published(term, applied uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.root.term, e.root.applied, e.root.newest = term, applied, e.known
	e.list = slices.Clone(e.list[e.before:])
	e.before, e.lost, e.bytes = 0, e.after, 0
	for _, s := range e.list {
		e.bytes += endedBytes(s.name)
	}
}

// forget ends the collection.
func (e *endings) forget() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.root.term, e.newest, e.list, e.before, e.bytes = 0, 0, nil, 0, 0
}

// overflown reports that only another checkpoint helps.
func (e *endings) overflown() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.root.term != 0 && e.lost
}

// status describes the group at the moment, as m has it. It is zero unless the root is of a term.
func (e *endings) status(m *stream.Machine, term uint64, now int64) (s manifest.GroupStatus) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.root.term != term || e.lost {
		return s
	}
	s.Term, s.Applied, s.New, s.Share = term, e.root.applied, m.Newest() > e.root.newest, m.Claim()
	newest, changed := make(map[stream.Name]uint64, len(e.list)), make(map[stream.Name]uint64)
	for _, s := range e.list {
		if s.changed {
			changed[s.name] = s.id
		} else {
			newest[s.name] = max(newest[s.name], s.id)
		}
	}
	for name, id := range newest {
		info, err := m.Stat(name, now)
		if err == nil && info.Present() <= id || errors.Is(err, stream.ErrMoved) {
			continue // it had not expired after all, or is for another group to tell
		}
		s.Ended = append(s.Ended, manifest.Ended{
			Name: string(name), ID: id, Kept: errors.Is(err, stream.ErrGone), Again: err == nil, Replaced: err == nil,
		})
	}
	for name, id := range changed { // behind an earlier incarnation of the name
		if info, err := m.Stat(name, now); err == nil && info.ID == id {
			s.Ended = append(s.Ended, manifest.Ended{Name: string(name), ID: info.Present(), Again: true})
		}
	}
	return s
}
