package stream

import "container/heap"

// The methods in this file do not change the replicated state, but only this replica's queues and
// memory use. Like Apply, they must not run concurrently with any other method.

// dueAgain is the number of milliseconds after which Machine.Due reports a stream again, in case
// its OpExpire was not applied.
const dueAgain = 1000

// Due returns up to limit streams for which the leader should propose an OpExpire at time now. A
// stream needs one when it expires, and when its grace period (the delay before its removal) ends.
// It also needs one if the clock was set back after it expired, because that may undo the expiry.
// Due also returns closed streams whose producers have expired, but next ignores those.
//
// grace is the upper limit on a stream's grace period, in milliseconds. next is the time at which
// to call Due again, because another stream may be due then. next is 0 if no stream has a deadline.
//
// Due sees only the deadlines of cached streams. If the machine has an index, first load the due
// streams with FetchDue and Admit.
func (m *Machine) Due(now, grace int64, limit int) (due []Name, next int64) {
	d := &m.local.deadlines
	d.rebuildIfStale(m, now, grace)
	for d.Len() > 0 && d.entries[0].at <= now && len(due) < limit {
		top := heap.Pop(d).(deadline)
		s := m.deadlineStream(top)
		if s == nil {
			d.dead--
			continue
		}
		top.at = s.nextCheck(now, grace)
		if top.at <= now {
			due = append(due, top.name)
			top.at = now + dueAgain
		}
		heap.Push(d, top)
	}
	next = m.local.scanned.next
	if d.Len() > 0 && (next == 0 || d.entries[0].at < next) {
		next = d.entries[0].at
	}
	return m.appendSurplusDue(due, now, limit), next
}

// KeepFlushed sets what happens to hot (in-memory) bytes once they are flushed. If keep is true,
// which is the default, they stay in memory until Evict drops them. If keep is false, they are
// dropped at once. Pass false before replaying a log: Evict does not run during replay, and the log
// may be much larger than the memory.
func (m *Machine) KeepFlushed(keep bool) { m.local.dropFlushed = !keep }

// Evict frees about target bytes of memory, and returns the number of bytes freed. It works in
// three steps:
//   - A trim leaves bytes in memory if a response in progress has pinned them. Evict drops all such
//     bytes, because slow readers must not hold memory that appends need.
//   - It drops hot bytes that are already flushed, the earliest flush first, until it has reached
//     the target.
//   - If that is not enough, it drops removed streams that are pinned, which no flush can free.
//     Their responses fail.
func (m *Machine) Evict(target int64) (freed int64) {
	for _, p := range m.local.pins {
		freed += p.evict()
	}
	q := &m.local.cached
	for len(q.entries) > 0 && freed < target {
		c := q.entries[0]
		q.shift()
		if !m.isCached(c) {
			q.dead--
			continue
		}
		s, _ := m.streams.Get(c.name)
		s = m.unshared(s)
		freed += int64(s.hot.Drop(c.to))
	}
	for _, p := range m.local.pins {
		if freed < target && p.removed != nil && p.removed.hot.Size() > 0 {
			freed, p.removed = freed+int64(p.removed.hot.Size()), nil
		}
	}
	m.streams.freeReplaced()
	m.local.memory -= freed
	return freed
}

// Shrink frees about target bytes of memory that Evict cannot free. A stream's hot bytes are
// allocated in chunks, and a few unflushed bytes keep their whole chunk allocated. Shrink copies
// such bytes to smaller chunks, and returns the number of bytes freed. It may visit every stream
// that has unflushed bytes.
func (m *Machine) Shrink(target int64) (freed int64) {
	for _, d := range m.local.dirty.entries {
		if freed >= target {
			break
		}
		if !m.isDirty(d) {
			continue
		}
		s, _ := m.streams.Get(d.name)
		if hot := s.hot.Shrunk(); hot.Size() < s.hot.Size() {
			freed += int64(s.hot.Size() - hot.Size())
			m.unshared(s).hot = hot
		}
	}
	m.streams.freeReplaced()
	m.local.memory -= freed
	return freed
}
