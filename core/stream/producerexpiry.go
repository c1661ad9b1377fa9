package stream

import "ursula/core/base/feature"

// Appends expire temporary producers, so a stream that is closed or soft-deleted would keep them.
// From feature.ProducerExpiry on, OpExpire removes them.
//
// An open stream keeps its producers until it is used again. It would store a forgotten producer's
// retry twice, whereas a closed stream refuses the retry.

// keptProducers is how many temporary producers a closed stream keeps without a time limit.
// Removing so few would save less than the commands and checkpoints cost.
const keptProducers = 64

// hasSurplusProducers reports whether s has temporary producers that OpExpire will remove.
func (s *state) hasSurplusProducers() bool {
	return (s.closed || s.deleted) && s.writers != nil && s.producers.temporary != nil &&
		s.producers.temporary.len() > keptProducers
}

// expireProducers removes the temporary producers of a closed stream once all have expired. Use
// the returned state in place of s.
//
// A silence of more than maxIdleGap may be a jump of the clock, so it takes two commands. The first
// gives the newest producer the age maxIdleGap. That producer's last use is then after the
// stream's, which tells the second command that the silence has been counted.
func (m *Machine) expireProducers(s *state, now int64) *state {
	q := &m.local.surplus
	if m.featureVersion < feature.ProducerExpiry {
		return s
	}
	if !s.hasSurplusProducers() {
		q.unwatch(s.name)
		return s
	}
	switch used := s.producers.temporary.lastUse(); {
	case now-used < producerRetention:
		q.schedule(s.name, used+producerRetention)
	case used <= s.touched && now-s.touched > maxIdleGap:
		s = m.mutable(s)
		s.producers.temporary.setLastUse(now - maxIdleGap)
		q.schedule(s.name, now-maxIdleGap+producerRetention)
	default:
		s = m.mutable(s)
		s.dropSurplusProducers()
		q.unwatch(s.name)
	}
	return s
}

// restartProducerExpiry undoes the first command of expireProducers after a use of s. The use does
// so by itself, unless its clock is behind that command's.
func (m *Machine) restartProducerExpiry(s *state) {
	if m.featureVersion >= feature.ProducerExpiry && s.hasSurplusProducers() && s.producers.temporary.lastUse() > s.touched {
		s.producers.temporary.setLastUse(s.touched)
	}
}

// dropSurplusProducers removes the temporary producers, except those whose last append ended at the
// tail, because one of them may have closed the stream.
func (s *state) dropSurplusProducers() {
	old := s.producers.temporary
	s.producers.temporary = nil
	old.each(func(p *producer) {
		if p.next == s.tail {
			s.producers.accept(nil, p.tuple(), p.next, min(p.used, s.touched), p.ranges)
		}
	})
}

// surplusQueue holds the times at which streams with surplus producers need an OpExpire. A time may
// be too early. Unlike deadlines, the queue keeps streams that leave the cache, which large entries
// do first.
//
// A stream is queued when it is closed or deleted, and whenever its entry is loaded. So one that a
// restart or a full queue has left out is found at its next use, without a key in the index.
type surplusQueue struct {
	due    sortedMap[Name, int64]
	polled int64 // time of the last scan
}

const (
	// maxSurplusQueue bounds the queue, which only a leader drains.
	maxSurplusQueue = 4096
	// surplusPoll is the least time between two scans of the queue, in milliseconds.
	surplusPoll = 10 * 1000
)

// watch queues s if it has surplus producers, and is not queued yet.
func (q *surplusQueue) watch(s *state) {
	if !s.hasSurplusProducers() {
		return
	}
	if _, queued := tree(&q.due).Get(s.name); !queued {
		q.schedule(s.name, s.touched+producerRetention)
	}
}

func (q *surplusQueue) schedule(name Name, at int64) {
	if _, queued := tree(&q.due).Get(name); queued || tree(&q.due).Len() < maxSurplusQueue {
		tree(&q.due).Set(name, at)
	}
}

func (q *surplusQueue) unwatch(name Name) { tree(&q.due).Delete(name) }

// appendSurplusDue appends the queued streams that need an OpExpire at time now, until due has
// limit names.
func (m *Machine) appendSurplusDue(due []Name, now int64, limit int) []Name {
	q := &m.local.surplus
	if q.polled == 0 {
		q.polled = now // a node takes the streams that are due at its start for expired ones
	}
	if m.featureVersion < feature.ProducerExpiry || max(now-q.polled, q.polled-now) < surplusPoll {
		return due
	}
	q.polled = now
	for _, name := range tree(&q.due).Keys() {
		switch at, _ := tree(&q.due).Get(name); {
		case !m.share.HasKey(name.Affinity()):
			q.unwatch(name) // a split has moved the stream
		case at <= now && len(due) < limit:
			due = append(due, name)
		}
	}
	return due
}
