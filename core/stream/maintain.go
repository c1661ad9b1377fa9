package stream

import "container/heap"

// The methods in this file change only local state of a replica. Like Apply, they must not
// run concurrently with any other method.

// dueAgain is the number of milliseconds after which Machine.Due reports a stream again, in case its OpExpire was not
// applied.
const dueAgain = 1000

// Due returns up to limit streams that have expired at now, or whose grace period (capped at the given maximum) has
// ended. It also returns the time of the next deadline, or 0. A leader proposes OpExpire for each of the streams. If
// the machine has an index, first load the due streams with FetchDue and Admit.
func (m *Machine) Due(now, grace int64, limit int) (due []Name, next int64) {
	d := &m.local.deadlines
	d.renew(m, now, grace)
	for d.Len() > 0 && d.entries[0].at <= now && len(due) < limit {
		top := heap.Pop(d).(deadline)
		s := m.expires(top)
		if s == nil {
			d.dead--
			continue
		}
		if top.at = s.nextCheck(now, grace); top.at <= now {
			due = append(due, top.name)
			top.at = now + dueAgain
		}
		heap.Push(d, top)
	}
	if next = m.local.scanned.next; d.Len() > 0 && (next == 0 || d.entries[0].at < next) {
		next = d.entries[0].at
	}
	return due, next
}

// KeepFlushed sets whether flushed bytes stay in memory until Evict drops them. A new machine keeps them. A replica
// that replays a log must not keep them, because Evict does not run during replay and the log may be much larger than
// the memory.
func (m *Machine) KeepFlushed(keep bool) { m.local.dropFlushed = !keep }

// Evict frees about target bytes of memory by dropping hot bytes that are already flushed, in the order of their
// flushes. It returns the number of bytes freed. It first drops the trimmed bytes that are kept for responses in
// progress, so that slow readers cannot hold memory that appends need.
func (m *Machine) Evict(target int64) (freed int64) {
	for _, h := range m.local.pins {
		freed += h.evict()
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
	m.local.memory -= freed
	return freed
}

// Shrink frees about target bytes of memory that Evict cannot free, because a few unflushed bytes keep their whole
// chunk allocated. It copies those bytes to smaller chunks, and returns the number of bytes freed. It may visit every
// stream that has unflushed bytes.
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
	m.local.memory -= freed
	return freed
}
