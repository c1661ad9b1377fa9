package migrate

import (
	"cmp"
	"math"
	"slices"

	"ursula/core/stream"
)

// oldState is as much of a group's state as decides whether cdaa77f accepted a command. For each
// accepted one it emits commands that today's rules cannot refuse, and it drops the others.
type oldState struct {
	streams    map[stream.Name]*oldStream
	lastStream uint64
	lastObject uint64
	out        []byte // the translated batch
}

type oldStream struct {
	id                       uint64
	mediaType                string
	closed, deleted, pending bool
	flushed, tail            uint64
	touched                  int64
	expiry                   stream.Expiry
	seq                      string
	producers                []oldProducer // in the order of their first appends
	fork                     *stream.Fork
	refs                     []string
}

func newOldState() *oldState { return &oldState{streams: make(map[stream.Name]*oldStream)} }

func (m *oldState) emit(c *stream.Command) { m.out = stream.AppendToBatch(m.out, c) }

func (s *oldStream) expired(now int64) bool {
	if s.expiry.ExpiresAt != 0 {
		return now >= s.expiry.ExpiresAt
	}
	idle := min(s.expiry.TTL, 1<<40) * 1000
	return s.expiry.TTL >= 0 && now >= s.touched+idle+idle/8
}

func (s *oldStream) hidden() bool { return s.deleted || s.pending }

func (m *oldState) apply(c *stream.Command) {
	switch s := m.streams[c.Name]; {
	case c.Op == stream.OpSettle, c.Op == stream.OpSweep, c.Op == stream.OpMetadata && c.Metadata != nil:
		m.emit(c)
	case c.Op == stream.OpFlush && c.Flush != nil:
		m.flush(c)
	case c.Op == stream.OpCreate && (s == nil || s.expired(c.Now) && len(s.refs) == 0 && !s.deleted):
		m.create(c)
	case s != nil:
		m.change(s, c)
	}
}

// change applies a command to a stream that exists.
func (m *oldState) change(s *oldStream, c *stream.Command) {
	ownFork := s.fork != nil && s.fork.Ref == c.Ref
	switch {
	case c.Op == stream.OpRelease:
		m.release(s, c)
	case c.Op == stream.OpAbandon:
		if s.pending && ownFork {
			delete(m.streams, c.Name)
			m.emit(c)
		}
	case c.Op == stream.OpActivate && ownFork:
		if s.pending {
			s.pending, s.touched = false, max(s.touched, c.Now)
			m.emit(c)
		}
	case c.Op == stream.OpRetain && s.id == c.ID && slices.Contains(s.refs, c.Ref), s.hidden():
	case s.expired(c.Now), c.Op == stream.OpDelete:
		m.delete(s, c.Name)
	case c.Op == stream.OpAppend:
		m.append(s, c)
	case c.Op == stream.OpTouch:
		m.touch(s, c)
	case c.Op == stream.OpRetain && s.id == c.ID && c.At <= s.tail:
		s.refs = append(s.refs, c.Ref)
		m.emit(c)
	}
}

func (m *oldState) create(c *stream.Command) {
	m.lastStream++
	s := &oldStream{
		id: m.lastStream, mediaType: stream.MediaType(cmp.Or(c.ContentType, stream.DefaultContentType)),
		closed: c.Close, pending: c.Fork != nil, touched: c.Now, expiry: c.Expiry, fork: c.Fork,
	}
	if c.Fork != nil {
		s.flushed = c.Fork.At
	}
	s.tail = s.flushed + uint64(len(c.Data))
	m.streams[c.Name] = s
	c.Op, c.ID, c.Past = stream.OpImport, s.id, stream.LegacyPast()
	m.emit(c)
}

// delete also stands for an expiry, which cdaa77f carried out without a grace period. The
// emitted command has a time at which no stream has expired.
func (m *oldState) delete(s *oldStream, name stream.Name) {
	if s.deleted = true; len(s.refs) == 0 {
		delete(m.streams, name)
	}
	m.emit(&stream.Command{Op: stream.OpDelete, Name: name, Now: math.MinInt64})
}

func (m *oldState) touch(s *oldStream, c *stream.Command) {
	s.touched = max(s.touched, c.Now)
	m.emit(&stream.Command{Op: stream.OpTouch, Name: c.Name, Now: c.Now})
}

func (m *oldState) release(s *oldStream, c *stream.Command) {
	if s.id != c.ID {
		return
	}
	s.refs = slices.DeleteFunc(s.refs, func(ref string) bool { return ref == c.Ref })
	if s.deleted && len(s.refs) == 0 {
		delete(m.streams, c.Name)
	}
	m.emit(c)
}

// flush drops the ranges that cdaa77f ignored. Today some of them would replace flushed ranges.
func (m *oldState) flush(c *stream.Command) {
	f := c.Flush
	var live []stream.FlushedRange
	if f.Object > m.lastObject && f.Object>>stream.ObjectTermShift == c.Term {
		m.lastObject = f.Object
		for _, r := range f.Ranges {
			if s := m.streams[r.Name]; s != nil && s.id == r.ID && r.From == s.flushed && r.From < r.To && r.To <= s.tail {
				s.flushed, live = r.To, append(live, r)
			}
		}
	}
	f.Ranges = live
	m.emit(c)
}
