package heartbeat

import (
	"errors"
	"maps"
	"math"
	"slices"
	"sync"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
)

// Endings tracks the streams that have ended (been deleted or expired) since a group's latest
// checkpoint, so that manifest.Heartbeat can list them for readers of the object store. A leader
// starts tracking at its first checkpoint. It records a deletion before it answers the client.
//
// Endings also tracks live streams whose entry in the checkpoint would mislead readers. For
// example, after a trim the entry still offers the trimmed bytes. After a client publishes a stream
// snapshot for a closed stream, the entry looks final but lacks that snapshot. The zero value is
// ready to use.
type Endings struct {
	mu sync.Mutex
	// root describes the stored checkpoint. Its term is 0 if unknown, and newest is its e.known.
	root struct{ term, applied, newest uint64 }

	list       []ended // oldest first
	bytes      int     // upper bound on the encoded size of e.list in a heartbeat
	incomplete bool    // e.list lacks some streams that ended since the root's checkpoint

	// The remaining fields describe the last cut, that is, the frozen state from which the newest
	// checkpoint is written. That checkpoint may still be in progress, whereas e.root describes one
	// that is already in the object store.
	beforeCut int // number of leading elements of e.list that ended before the cut
	// newest is the cut's stream.Cut.Reach; newer streams are not tracked, so 0 disables
	// tracking.
	newest uint64
	// known is the highest incarnation in the cut, or 0 if the cut has pending forks, which become
	// visible only later.
	known              uint64
	incompleteSinceCut bool // e.list lacks some streams that ended since the cut
}

// ended identifies a deleted or expired stream by its name and incarnation (a number that is higher
// for newer streams). If the changed field is set, the stream still exists, but its checkpoint
// entry is outdated.
type ended struct {
	name    stream.Name
	id      uint64
	changed bool
}

// Applied adds the streams that a log entry has deleted, expired or outdated to the list for the
// heartbeat. Call it with the events that result from applying that entry.
//
// The groups argument is the number of groups in the cluster. It limits the list's size, because
// all groups share one heartbeat (see add).
func (e *Endings) Applied(events []stream.Event, groups int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range events {
		s := ended{events[i].Name, events[i].ID, events[i].Outdated}
		if events[i].Gone || s.changed && !slices.Contains(e.list[e.beforeCut:], s) {
			e.add(s, groups)
		}
	}
}

// add appends a deleted, expired or changed stream to e.list. It ignores a stream that was created
// after the state was last frozen for a checkpoint, because readers cannot find that stream in any
// checkpoint.
//
// The lists of all groups share half of manifest.MaxHeartbeat, in equal parts. If e.list outgrows
// its part, add discards the list and marks it incomplete. The caller holds e.mu.
func (e *Endings) add(s ended, groups int) {
	if s.id > e.newest {
		return
	}
	e.bytes += endedBytes(s.name)
	if e.bytes > manifest.MaxHeartbeat/2/groups {
		e.list, e.beforeCut, e.bytes, e.incomplete, e.incompleteSinceCut = nil, 0, 0, true, true
		return
	}
	e.list = append(e.list, s)
}

// endedBytes returns an upper bound on the bytes that one manifest.Ended with this name adds to a
// heartbeat. JSON escaping can turn each byte of the name into six.
func endedBytes(name stream.Name) int { return 6*len(name) + 64 }

// BeginCut remembers the current length of e.list. Call it just before the state is frozen for a
// checkpoint.
//
// That checkpoint will reflect everything in the list so far, so the Published method can drop
// those elements. Elements that are added later must stay, because the checkpoint may still show
// their streams as live.
func (e *Endings) BeginCut() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.beforeCut, e.newest, e.incompleteSinceCut = len(e.list), math.MaxUint64, false
}

// EndCut limits tracking to the streams that existed when the state was frozen. Call it after
// BeginCut, once the cut is taken.
//
// A stream that is created later has a higher incarnation than any in the cut, and is in no
// checkpoint yet. Readers of the object store cannot find it, so the heartbeat need not report its
// deletion or expiry.
func (e *Endings) EndCut(cut *stream.Cut) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.newest, e.known = cut.Reach(), cut.Newest()
	if cut.Pending {
		e.known = 0
	}
}

// Published records that the checkpoint which began with the last BeginCut is now in the object
// store. It drops the streams that were in e.list at that call. The checkpoint shows their deletion
// or change, so the heartbeat no longer has to.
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

// Reset forgets all recorded streams, and records no more until the next checkpoint begins. Call it
// when the node no longer leads the group, or when the replica's state was replaced.
func (e *Endings) Reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.root.term, e.newest, e.list, e.beforeCut, e.bytes = 0, 0, nil, 0, 0
	// Keep e.list incomplete if a checkpoint begun before Reset is published.
	e.incompleteSinceCut = true
}

// overflowed reports whether e.list lacks some of the streams that have ended since the last
// checkpoint. That happens, for example, when add discards a list that is too large. The group then
// has no new status for the heartbeat until it writes another checkpoint.
func (e *Endings) overflowed() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.root.term != 0 && e.incomplete
}

// draft is a group's status before the streams of Endings.list have been looked up. There may be
// ten thousand of them in the index, and the group's log must not wait for that.
type draft struct {
	status          manifest.GroupStatus
	newest, changed map[stream.Name]uint64 // incarnations of the ended and of the changed streams
	stats           *stream.StatBatch
}

// draft begins the group's status for the heartbeat from m, the group's current state. It does not
// read the index. The caller must call finish, unless the result is nil, as in these cases:
//   - The leader of the given term has not written a checkpoint yet.
//   - e.list is incomplete.
func (e *Endings) draft(m *stream.Machine, term uint64, now int64) *draft {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.root.term != term || e.incomplete {
		return nil
	}
	d := &draft{
		status:  manifest.GroupStatus{Term: term, Applied: e.root.applied, New: m.Newest() > e.root.newest, Share: m.Claim()},
		newest:  make(map[stream.Name]uint64, len(e.list)),
		changed: make(map[stream.Name]uint64),
	}
	for _, s := range e.list {
		if s.changed {
			d.changed[s.name] = s.id
		} else {
			d.newest[s.name] = max(d.newest[s.name], s.id)
		}
	}
	d.stats = m.BeginStats(slices.AppendSeq(slices.Collect(maps.Keys(d.newest)), maps.Keys(d.changed)), now)
	return d
}

// finish returns the status as it was when the draft began. It returns a zero status, which means
// "unknown", if a lookup fails.
func (d *draft) finish() manifest.GroupStatus {
	stats, err := d.stats.Finish()
	if err != nil { // a failed lookup must not make a live stream appear deleted
		return manifest.GroupStatus{}
	}
	s := d.status
	for name, id := range d.newest {
		info, err := stats[name].Info, stats[name].Err
		if err == nil && info.ID <= id || errors.Is(err, stream.ErrMoved) {
			// The stream is live again (its expiry was undone), or a split has moved it and its new
			// group reports it.
			continue
		}
		s.Ended = append(s.Ended, manifest.Ended{
			Name: string(name), ID: id, Kept: errors.Is(err, stream.ErrGone), Again: err == nil, Replaced: err == nil,
		})
	}
	for name, id := range d.changed { // listed after any ended incarnation of the same name
		if stat := stats[name]; stat.Err == nil && stat.Info.ID == id {
			s.Ended = append(s.Ended, manifest.Ended{Name: string(name), ID: stat.Info.CurrentIncarnation(), Again: true})
		}
	}
	return s
}
