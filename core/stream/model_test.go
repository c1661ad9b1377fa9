package stream

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
)

// model is a group of streams in the plainest form that could be right: every
// stream has all of its bytes, forks copy what they inherit, and nothing is
// cold.
type model struct {
	streams map[Name]*modelStream
	lastID  uint64
	owed    map[string]*modelStream // references to give back, by token
}

type modelStream struct {
	id         uint64
	data       []byte
	owners     []uint64 // for each byte, the incarnation that the offset after it carries
	closed     bool
	attributes string
	hidden     bool
	life       Expiry
	touched    int64
	lapsed     int64 // when it was found expired; 0: it was not
	seq        string
	producers  map[string]Producer
	answers    map[Producer]Records // response to each append of a producer
	refs       map[string]bool
	first      int // first position that clients may read
	start      int // first position that is kept
	hashed     int // where the digest begins
	snapshot   *Published
	content    []byte // content of the snapshot
	source     *modelStream
	ref        string
	detached   bool // a copy has detached the fork from its source
	name       Name
}

func newModel() *model {
	return &model{streams: map[Name]*modelStream{}, owed: map[string]*modelStream{}}
}

// find answers as a client would be answered.
func (m *model) find(name Name, now int64) (*modelStream, error) {
	s := m.streams[name]
	switch {
	case s == nil:
		return nil, ErrNotFound
	case s.hidden, s.over(now) && len(s.refs) > 0:
		return nil, ErrGone
	case s.over(now):
		return nil, ErrNotFound
	}
	return s, nil
}

// use is find for a command: what it finds over is over for those after it, and what the
// clock was wrong about is back.
func (m *model) use(name Name, now int64) (*modelStream, error) {
	if s := m.streams[name]; s != nil {
		s.recordExpiry(now)
	}
	return m.find(name, now)
}

func (s *modelStream) over(now int64) bool { return s.lapsed != 0 || s.expired(now) }

func (s *modelStream) expired(now int64) bool {
	return s.life.TTL >= 0 && now >= s.touched+s.life.TTL*1000+s.life.TTL*1000/slackDivisor
}

func (s *modelStream) recordExpiry(now int64) {
	if corrected := s.lapsed-now > clockCorrection; s.hidden || s.lapsed != 0 && !corrected {
		return
	}
	if s.lapsed = 0; s.expired(now) {
		s.lapsed = max(now, 1)
	}
}

// due says whether there is something to do for an expiry.
func (s *modelStream) due(now, grace int64) bool {
	switch {
	case s.hidden:
		return false
	case s.lapsed == 0:
		return s.expired(now)
	}
	return s.lapsed-now > clockCorrection || now-s.lapsed >= min(grace, s.life.TTL*1000)
}

func (m *model) expire(s *modelStream, now, grace int64) {
	if s.recordExpiry(now); s.lapsed != 0 && s.due(now, grace) {
		m.retire(s)
	}
}

func (m *model) create(c *Command) (*modelStream, error) {
	if s := m.streams[c.Name]; s != nil {
		s.recordExpiry(c.Now)
		switch {
		case s.hidden, s.lapsed != 0 && len(s.refs) > 0:
			return nil, ErrExists
		case s.lapsed == 0:
			if s.closed != c.Close || s.attributes != string(c.Attributes) || s.life != c.Expiry || (s.source != nil) != (c.Fork != nil) {
				return nil, ErrExists
			}
			return s, nil
		}
		m.remove(s)
	}
	m.lastID += MaxGroups
	data := c.Data
	if c.Snapshot != nil {
		data = data[c.Snapshot.Size:]
	}
	s := &modelStream{
		id: m.lastID, name: c.Name, data: bytes.Clone(data), closed: c.Close, touched: c.Now,
		life: c.Expiry, attributes: string(c.Attributes), producers: map[string]Producer{}, answers: map[Producer]Records{}, refs: map[string]bool{},
	}
	s.own(len(data))
	if c.Producer.ID != "" {
		s.producers[c.Producer.ID] = c.Producer
		s.answers[c.Producer] = Records{To: CountRecords(data), Counted: true}
	}
	m.streams[c.Name] = s
	return s, nil
}

// attach makes s a fork. The source has agreed.
func (m *model) attach(s, source *modelStream, f *Fork) {
	s.data = append(bytes.Clone(source.data[:f.At]), s.data...)
	s.owners = append(slices.Clone(source.owners[:f.At]), s.owners...)
	s.source, s.ref, s.hashed = source, f.Ref, int(f.At)
	s.first, s.start = source.first, source.first
	if s.first > 0 || source.snapshot != nil && source.snapshot.At == 0 {
		s.snapshot, s.content = source.snapshot, source.content
	}
	source.refs[f.Ref] = true
}

func (m *model) append(c *Command) (duplicate bool, err error) {
	s, err := m.use(c.Name, c.Now)
	if err != nil {
		return false, err
	}
	p, known := s.producers[c.Producer.ID]
	if c.Producer.ID != "" {
		duplicate, err = classifyProducer(p, known, c.Producer)
	}
	switch {
	case duplicate:
		s.touched = max(s.touched, c.Now)
		return true, nil
	case errors.Is(err, ErrStaleEpoch):
		return false, err
	case s.closed && c.Producer.ID == "" && c.Close && len(c.Data) == 0:
		s.touched = max(s.touched, c.Now)
		return false, nil
	case s.closed:
		return false, ErrClosed
	case err != nil:
		return false, err
	case c.Seq != "" && c.Seq <= s.seq:
		return false, ErrSequence
	case c.Match != nil && !IsJSON(c.ContentType):
		return false, ErrUncounted
	case c.Match != nil && *c.Match != CountRecords(s.data):
		return false, ErrRecordMatch
	}
	s.accept(c)
	return false, nil
}

func classifyProducer(p Producer, known bool, t Producer) (duplicate bool, err error) {
	switch {
	case known && t.Epoch < p.Epoch:
		return false, ErrStaleEpoch
	case known && t.Epoch == p.Epoch && t.Seq <= p.Seq:
		return true, nil
	case known && t.Epoch == p.Epoch && t.Seq > p.Seq+1, !known && t.Seq > 0:
		return false, ErrSequenceGap
	case known && t.Epoch > p.Epoch && t.Seq > 0:
		return false, ErrEpochStart
	}
	return false, nil
}

func (s *modelStream) own(n int) { s.owners = append(s.owners, slices.Repeat([]uint64{s.id}, n)...) }

func (s *modelStream) accept(c *Command) {
	s.data = append(s.data, c.Data...)
	s.own(len(c.Data))
	s.closed = s.closed || c.Close
	s.touched = max(s.touched, c.Now)
	if c.Seq != "" {
		s.seq = c.Seq
	}
	if c.Producer.ID != "" {
		s.producers[c.Producer.ID] = c.Producer
		to := CountRecords(s.data)
		s.answers[c.Producer] = Records{From: to - CountRecords(c.Data), To: to, Counted: true}
	}
}

// publish keeps a snapshot with this content.
func (m *model) publish(c *Command) error {
	s, err := m.use(c.Name, c.Now)
	if err != nil {
		return err
	}
	switch at := int(c.Snapshot.At); {
	case s.snapshot.same(c.Snapshot):
		return nil
	case c.Replaces != "" && (s.snapshot == nil || s.snapshot.Digest != c.Replaces):
		return ErrSnapshotMatch
	case at < s.first:
		return ErrTrimmed
	case at > len(s.data):
		return ErrSnapshotAhead
	case s.snapshot != nil && at <= int(s.snapshot.At):
		return ErrSnapshotOld
	}
	s.snapshot, s.content, s.touched = c.Snapshot, bytes.Clone(c.Data), max(s.touched, c.Now)
	return nil
}

// trim retains what follows an offset.
func (m *model) trim(c *Command, json bool) error {
	s, err := m.use(c.Name, c.Now)
	if err != nil {
		return err
	}
	at, covered := int(c.Position), s.snapshot != nil && c.Position <= s.snapshot.At
	switch {
	case c.Automatic && !covered && s.snapshot != nil:
		at = int(s.snapshot.At)
	case at > len(s.data):
		return ErrBeyondTail
	case !c.Automatic && !covered:
		return ErrNoSnapshot
	case !c.Automatic && at < s.first:
		return ErrRetention
	}
	s.first = max(s.first, at)
	if s.first > s.hashed && len(s.digested(s.hashed, json))%sha256.BlockSize > len(s.digested(s.first, json)) {
		s.hashed = s.first
	}
	s.discard()
	return nil
}

// digested returns what a digest from a position on is of.
func (s *modelStream) digested(from int, json bool) []byte {
	if json {
		return bytes.ReplaceAll(s.data[from:], []byte(",\n"), []byte("\n"))
	}
	return s.data[from:]
}

func (s *modelStream) discard() {
	if len(s.refs) == 0 {
		s.start = s.first
	}
}

// retire ends a stream's public life.
func (m *model) retire(s *modelStream) {
	if len(s.refs) == 0 {
		m.remove(s)
		return
	}
	s.hidden, s.snapshot = true, nil
}

func (m *model) remove(s *modelStream) {
	delete(m.streams, s.name)
	if s.source != nil && !s.detached {
		m.owed[s.ref] = s.source
	}
}

// giveBack returns one owed reference.
func (m *model) giveBack(ref string) {
	source := m.owed[ref]
	delete(m.owed, ref)
	delete(source.refs, ref)
	if source.discard(); source.hidden && len(source.refs) == 0 {
		m.remove(source)
	}
}

func (m *model) names() []Name { return slices.Sorted(maps.Keys(m.streams)) }
