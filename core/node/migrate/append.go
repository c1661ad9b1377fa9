package migrate

import (
	"cmp"
	"slices"

	"ursula/core/stream"
)

// At its limit of producers, a stream of cdaa77f replaced one that was idle for seven days.
const (
	oldMaxProducers      = 1000
	oldProducerRetention = 7 * 24 * 60 * 60 * 1000
)

type oldProducer struct {
	stream.Producer
	used int64
}

// append emits an accepted append without its producer, and then the producer's state. So today's
// rules for producers, which differ, decide nothing.
func (m *oldState) append(s *oldStream, c *stream.Command) {
	t := c.Producer
	known := slices.IndexFunc(s.producers, func(p oldProducer) bool { return p.ID == t.ID })
	follows := t.Seq == 0
	if known >= 0 {
		p := s.producers[known]
		if t.Epoch == p.Epoch && t.Seq <= p.Seq { // a duplicate
			m.touch(s, c)
			return
		}
		follows = t.Epoch == p.Epoch && t.Seq == p.Seq+1 || t.Epoch > p.Epoch && t.Seq == 0
	}
	switch {
	case t.ID == "" && s.closed && c.Close && len(c.Data) == 0:
		m.touch(s, c)
		return
	case s.closed, t.ID != "" && !follows, c.Seq != "" && c.Seq <= s.seq,
		len(c.Data) > 0 && stream.MediaType(c.ContentType) != s.mediaType,
		t.ID != "" && known < 0 && !m.makeRoom(s, c):
		return
	}
	s.tail += uint64(len(c.Data))
	s.touched, s.seq, s.closed = max(s.touched, c.Now), cmp.Or(c.Seq, s.seq), c.Close
	c.Producer = stream.Producer{}
	m.emit(c)
	if t.ID == "" {
		return
	}
	if known < 0 {
		s.producers = append(s.producers, oldProducer{t, c.Now})
	} else {
		s.producers[known] = oldProducer{t, c.Now}
	}
	m.emit(&stream.Command{Op: stream.OpImportProducer, Name: c.Name, ID: s.id, Now: c.Now, Producer: t})
}

// makeRoom reports whether the stream takes another producer.
func (m *oldState) makeRoom(s *oldStream, c *stream.Command) bool {
	if len(s.producers) < cmp.Or(c.Limits.Producers, oldMaxProducers) {
		return true
	}
	oldest := slices.MinFunc(s.producers, func(a, b oldProducer) int { return cmp.Compare(a.used, b.used) })
	if c.Now-oldest.used < oldProducerRetention {
		return false
	}
	s.producers = slices.DeleteFunc(s.producers, func(p oldProducer) bool { return p.ID == oldest.ID })
	m.emit(&stream.Command{Op: stream.OpImportProducer, Name: c.Name, ID: s.id, Producer: oldest.Producer, Close: true})
	return true
}
