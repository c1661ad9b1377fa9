package heartbeat

import (
	"errors"
	"math"
	"slices"
	"sync"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Endings are the streams of a group that are in its latest checkpoint and have ended since. The
// leader collects them from its first checkpoint on, and records a deletion before the client gets
// its answer. They include streams that the checkpoint describes wrongly, because a client has
// trimmed them or published a stream snapshot after their end. The zero value is ready to use.
type Endings struct {
	mu   sync.Mutex
	root struct{ term, applied, newest uint64 } // in the object store; term 0: unknown

	list       []ended // oldest first
	bytes      int     // that list takes in a heartbeat, at most
	incomplete bool    // list does not have all that ended since the root

	// The rest is about the last cut, which the object store may not have yet.
	beforeCut          int    // how many of list ended before it
	newest             uint64 // incarnation; later ones are in no checkpoint. 0: nothing is collected
	known              uint64 // the same, but 0 if clients may see streams since that they could not see then
	incompleteSinceCut bool   // list does not have all that ended since
}

// ended is an incarnation that clients cannot see any more, or not as the checkpoint has it.
type ended struct {
	name    stream.Name
	id      uint64
	changed bool
}

// Applied records the streams that a log entry has ended. The list may take its share of a
// heartbeat of so many groups.
func (e *Endings) Applied(events []stream.Event, groups int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range events {
		if events[i].Gone {
			e.add(ended{name: events[i].Name, id: events[i].ID}, groups)
		}
	}
}

// Changed records a stream that the checkpoint now describes wrongly. Call it before answering the client.
func (e *Endings) Changed(name stream.Name, id uint64, groups int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := (ended{name, id, true}); !slices.Contains(e.list[e.beforeCut:], s) {
		e.add(s, groups)
	}
}

// add adds to the list; e.mu is held.
func (e *Endings) add(s ended, groups int) {
	if s.id > e.newest {
		return
	}
	if e.bytes += endedBytes(s.name); e.bytes > manifest.MaxHeartbeat/2/groups {
		e.list, e.beforeCut, e.bytes, e.incomplete, e.incompleteSinceCut = nil, 0, 0, true, true
		return
	}
	e.list = append(e.list, s)
}

// endedBytes is what a name takes in a heartbeat, at most: JSON may need six bytes for one.
func endedBytes(name stream.Name) int { return 6*len(name) + 64 }

// BeginCut is called before the state is cut for a checkpoint. Streams that end from now on may or
// may not be in the cut.
func (e *Endings) BeginCut() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.beforeCut, e.newest, e.incompleteSinceCut = len(e.list), math.MaxUint64, false
}

// EndCut is called after the cut.
func (e *Endings) EndCut(cut *stream.Cut) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.newest, e.known = cut.Newest(), cut.Newest()
	if cut.Pending {
		e.known = 0
	}
}

// Published records that the object store has the state of the last cut.
func (e *Endings) Published(term, applied uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.root.term, e.root.applied, e.root.newest = term, applied, e.known
	e.list = slices.Clone(e.list[e.beforeCut:])
	e.beforeCut, e.incomplete, e.bytes = 0, e.incompleteSinceCut, 0
	for _, s := range e.list {
		e.bytes += endedBytes(s.name)
	}
}

// Reset stops collecting, when the node no longer leads or its state was replaced.
func (e *Endings) Reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.root.term, e.newest, e.list, e.beforeCut, e.bytes = 0, 0, nil, 0, 0
	e.incompleteSinceCut = true // a checkpoint in progress does not make the list complete
}

// overflowed reports whether the list is incomplete until the next checkpoint.
func (e *Endings) overflowed() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.root.term != 0 && e.incomplete
}

// status describes the group at the moment, as m has it. It is zero unless the checkpoint is of this term.
func (e *Endings) status(m *stream.Machine, term uint64, now int64) (s manifest.GroupStatus) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.root.term != term || e.incomplete {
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
	if m.Err() != nil { // a stream that cannot be read has not ended
		return manifest.GroupStatus{}
	}
	return s
}
