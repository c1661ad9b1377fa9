package stream

import (
	"math"
	"reflect"

	"ursula/core/base/invariants"
)

// restoreTotals has everything that a restore needs to know about all streams of a group.
//
// A group that is being restored keeps them for its idle streams (streamSet.idle), like
// streamSet.sum: it counts the entries as it writes them to the index, and subtracts each one that
// changes. So Machine.totals only has to add the cached streams, and reads no table.
type restoreTotals struct {
	streamTotals
	refRows      int
	sources      int   // see state.hasForkRefs
	foreignForks int   // see state.isForeignFork
	discardable  int   // see state.discardable
	oldestUse    int64 // no stream has an earlier state.touched

	time   int64
	listed int64 // readable own bytes of the streams that clients can see at that time
}

func newRestoreTotals(time int64) *restoreTotals {
	return &restoreTotals{streamTotals: newStreamTotals(), oldestUse: math.MaxInt64, time: time}
}

// count adds a stream to the totals, or subtracts it if sign is -1.
func (t *restoreTotals) count(s *state, sign int64) {
	internal := t.internal
	t.streamTotals.count(s, sign)
	if t.internal == internal && s.readable(t.time) == nil {
		t.listed += sign * int64(s.tail-max(s.base(), s.readExtra().first.Position))
	}
	if t.internal != internal && s.name.isRefRow() {
		t.refRows += int(sign)
	}
	if s.hasForkRefs() {
		t.sources += int(sign)
	}
	if s.isForeignFork() {
		t.foreignForks += int(sign)
	}
	if s.discardable() {
		t.discardable += int(sign)
	}
	t.oldestUse = min(t.oldestUse, s.touched)
}

// totals returns the totals over all streams. Only the first call for a machine that does not come
// from a Rebuild reads the index. The caller must have exclusive use of the machine.
func (m *Machine) totals() *restoreTotals {
	t := &m.streams
	if t.idle == nil {
		t.countAllIdle(m.time)
	}
	all := *t.idle
	all.streamTotals = newStreamTotals()
	all.add(&t.idle.streamTotals)
	t.eachCached(func(s *state) {
		if s.generation != 0 {
			all.count(s, 1)
		}
	})
	return &all
}

// countAllIdle recomputes t.idle and t.sum from the index.
func (t *streamSet) countAllIdle(time int64) {
	t.dropPreparation()
	t.idle, t.sum = newRestoreTotals(time), 0
	t.Scan(func(_ Name, s *state) bool {
		if s.generation == 0 {
			t.idle.count(s, 1)
			t.sum += s.checksum()
		}
		return true
	})
}

// checkTotals verifies that a pass over all streams has counted what the machine had kept current
// until then.
func (m *Machine) checkTotals(before *restoreTotals) {
	after := m.totals()
	// These depend on times.
	after.oldestUse, after.time, after.listed = before.oldestUse, before.time, before.listed
	invariants.Check(m.Err() != nil || reflect.DeepEqual(before, after), "a restore keeps its totals current")
}

// settleTotals is local.rebuild for a group that is being restored.
func (m *Machine) settleTotals() {
	totals, counter := m.totals(), m.beginRecount()
	counter.streamTotals = totals.streamTotals
	counter.end()
	m.local.queue(m)
}

// ListedBytes is for the report of a restore. It returns how many bytes clients can read at the
// time of the last command, without inherited ones. The caller must have exclusive use of the
// machine.
func (m *Machine) ListedBytes() uint64 {
	if t := &m.streams; t.idle != nil && t.idle.time != m.time {
		t.idle = nil
	}
	return uint64(m.totals().listed)
}
