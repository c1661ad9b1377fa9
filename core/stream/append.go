package stream

import (
	"fmt"
	"strings"

	"ursula/core/base/feature"
	"ursula/core/base/invariants"
)

// append adds data, closes the stream, or does both (PROTOCOL.md 5.2, 5.3). If several of the
// following are true, the first decides the result: missing stream, wrong identity, duplicate
// append, stale producer, closed stream, wrong content type, wrong producer sequence number, wrong
// Stream-Seq, failed condition.
func (m *Machine) append(c *Command, events []Event) (Result, []Event) {
	s, err := m.writable(c.Name, c.Now)
	if err == nil {
		err = s.checkIdentity(c)
	}
	if err != nil {
		return Result{Err: err}, events
	}
	s.ensureWriters(c)
	var p *producer // nil if the append has no producer, or the stream does not know the producer
	if c.Producer.ID != "" {
		p = s.producers.find(c.Producer.ID)
	}
	r, done := m.admit(s, p, c)
	if done {
		if r.Err == nil { // a repeated append also renews the sliding TTL
			m.use(s, c.Now)
			r = s.versioned(r, false)
		}
		if _, isProducerError := r.Err.(*ProducerError); isProducerError {
			// The proposer may let an early append wait, and must then know which stream it is for.
			r.Info = s.infoPointer()
		}
		return r, events
	}
	from, first := s.tail, s.records
	var stored []byte
	m.renewIfDue(s)
	if len(c.Data) > 0 {
		stored = m.store(s, c)
	}
	if c.Seq != "" {
		s.seq = strings.Clone(c.Seq)
	}
	s.closed = s.closed || c.Close
	r = Result{Next: s.at(s.tail), Closed: s.closed, Records: s.recordsSince(first)}
	if c.Producer.ID != "" {
		r.Producer = s.producers.accept(p, c.Producer, s.tail, m.producerTime(s, c), p.rangesBefore(c).with(r.Records))
	}
	m.use(s, c.Now)
	if s.writers != nil && m.featureVersion >= feature.Identity {
		s.producers.expire(c.Now)
	}
	m.local.surplus.watch(s)
	return s.versioned(r, len(c.Data) > 0), append(events, Event{
		Name: s.name, ID: s.currentIncarnation(), From: from, To: s.tail, Data: stored, Closed: s.closed,
	})
}

// admit validates the append c. p is the state of the append's producer, or nil if the stream has
// none for it. If done is true, the append was refused or is a duplicate: r is then the final
// result, and nothing must be appended.
//
// admit changes only the stream's producers. A duplicate updates the producer's time of last use,
// and a new producer may evict an idle one.
func (m *Machine) admit(s *state, p *producer, c *Command) (r Result, done bool) {
	refuse := func(err error) (Result, bool) {
		return Result{Err: err, Next: s.at(s.tail), Closed: s.closed, Records: s.recordsSince(s.records)}, true
	}
	if c.Producer.ID != "" {
		switch verdict, err := p.checkAppend(c); {
		case verdict == duplicate:
			invariants.Mark("stream: a producer repeats an accepted append")
			s.producers.accept(p, p.tuple(), p.next, m.producerTime(s, c), p.ranges)
			return s.duplicateResult(p, c.Producer.Seq), true
		case verdict == stale:
			return refuse(err)
		case s.closed:
			return refuse(ErrClosed)
		case len(c.Data) > 0 && !sameMedia(s.media.contentType, c.ContentType):
			return refuse(ContentTypeMismatch(c.ContentType, s.media.contentType))
		case err != nil:
			return refuse(err)
		}
	}
	unmet := s.checkCondition(c)
	switch {
	case s.closed && c.Close && len(c.Data) == 0:
		if unmet != nil {
			return s.conditionFailed(c, unmet), true
		}
		return Result{Next: s.at(s.tail), Closed: true, Records: s.recordsSince(s.records)}, true
	case s.closed:
		return refuse(ErrClosed)
	case len(c.Data) > 0 && !sameMedia(s.media.contentType, c.ContentType):
		return refuse(ContentTypeMismatch(c.ContentType, s.media.contentType))
	case c.Seq != "" && c.Seq <= s.seq:
		return refuse(fmt.Errorf("%w: %q after %q", ErrSequence, c.Seq, s.seq))
	case c.Match != nil && !s.counted:
		return refuse(ErrUncounted)
	case c.Match != nil && *c.Match != s.records:
		return refuse(fmt.Errorf("%w: %d, not %d", ErrRecordMatch, s.records, *c.Match))
	case unmet != nil:
		return s.conditionFailed(c, unmet), true
	case s.tail+uint64(len(c.Data)) > MaxOffset:
		return refuse(ErrFull)
	case c.Producer.ID != "" && p == nil:
		if err := s.producers.makeRoom(c.Producer.ID, c.Limits, c.Now, m.featureVersion); err != nil {
			return refuse(err)
		}
	}
	return Result{}, false
}

// duplicateResult returns the result for a duplicate append with sequence number seq. It can differ
// from the result of the original append:
//   - Result.Producer and Result.Next describe the producer's latest accepted append. That is the
//     original one, unless the producer has appended again since.
//   - Result.Records is the range of records that the original append wrote. The range is known
//     only for the producer's last maxRecordRanges appends.
func (s *state) duplicateResult(p *producer, seq uint64) Result {
	return Result{
		Duplicate: true,
		Records:   p.ranges.at(p.seq - seq),
		Next:      s.at(p.next),
		Closed:    s.closed,
		Producer:  p.tuple(),
	}
}
