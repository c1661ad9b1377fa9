package stream

import (
	"slices"

	"ursula/core/stream/ring"
)

// state is the state of one stream.
//
// A state belongs to the generation in which it was made or copied. Apply may
// change one of the machine's current generation in place; an older one is
// shared with a snapshot and is copied first (Machine.own). So is one of generation 0, which
// comes from the index.
type state struct {
	generation uint32 // beside the flags, where it takes no memory

	closed  bool
	deleted bool // soft-deleted: only forks read it
	pending bool // a fork that waits for its source
	counted bool // records is the number of the stream's JSON messages, those of a fork's sources included
	absent  bool // a tombstone: there is no stream of this name. Only streamSet has these

	changing bool // the command in progress may change it: see streamSet.beginChange

	name  Name
	id    uint64
	media *media

	tail    uint64
	records uint64
	digest  *Digest // nil for a stream of an earlier build that has not grown since the upgrade
	hot     ring.Buffer
	cold    []coldRange // [base, flushed), adjacent and ascending
	created int64
	touched int64
	lapsed  int64 // when the stream was found expired, by the leader's clock; 0: not expired
	expiry  Expiry

	*writers // nil for a stream that nobody has written to with a producer or Stream-Seq

	past *Past // offsets that carry other incarnations; nil for most streams
	fork *Fork
	rare *rare // nil for most streams

	// The rest is never replicated.
	changed uint64 // stamp of the last change, other than by a flush of new bytes
	placed  uint64 // stamp of the last flush
	ticket  uint64 // place in the local queue of dirty streams; 0 = none
}

// writers is what a stream remembers of those who write to it. It is apart from the state because
// a million streams at rest do without.
type writers struct {
	seq       string
	producers producers
}

// remembers has the stream remember what c says of its writer.
func (s *state) remembers(c *Command) {
	if s.writers == nil && (c.Producer.ID != "" || c.Seq != "") {
		s.writers = new(writers)
	}
}

// written returns what the stream remembers, not to be modified.
func (s *state) written() writers {
	if s.writers == nil {
		return writers{}
	}
	return *s.writers
}

// coldRange is a flushed range. Ranges are adjacent: each begins where the one
// before it ends, the first at base.
type coldRange struct {
	to      uint64
	object  uint64
	offset  uint64
	records uint64 // that end up to here, if the stream counts them
}

// clone copies what Apply changes in place.
func (s *state) clone(generation uint32) *state {
	c := *s
	c.generation = generation
	c.hot = s.hot.Clone()
	if s.writers != nil {
		c.writers = &writers{seq: s.seq, producers: s.producers.clone()}
	}
	c.rare = s.rare.clone()
	c.cold = slices.Clip(s.cold)
	return &c
}

// base is the position of the first own byte: 0, or where the fork diverges.
func (s *state) base() uint64 {
	if s.fork == nil {
		return 0
	}
	return s.fork.At
}

// flushed is the offset up to which the stream's own bytes lie in the cold store.
func (s *state) flushed() uint64 {
	if len(s.cold) == 0 {
		return s.begin().Position
	}
	return s.cold[len(s.cold)-1].to
}

// rangeBytes returns the length of a flushed range.
func (s *state) rangeBytes(i int) uint64 {
	if i == 0 {
		return s.cold[0].to - s.begin().Position
	}
	return s.cold[i].to - s.cold[i-1].to
}

// unflushed is how many bytes only the ring holds.
func (s *state) unflushed() int64 { return int64(s.tail - s.flushed()) }

// slackShare is the part of a TTL that a stream outlives it by: renewals by
// reads are replicated at most once in that part of the TTL, so an unrecorded
// one can be this much younger than the recorded one. Late is safe, early is
// not.
const slackShare = 8

// deadline returns when the stream expires, in Unix milliseconds. ok is false if it never
// does.
func (s *state) deadline() (at int64, ok bool) {
	switch l := s.expiry; {
	case l.ExpiresAt != 0:
		return l.ExpiresAt, true
	case l.TTL >= 0:
		return s.touched + l.idle() + l.Slack(), true
	}
	return 0, false
}

func (s *state) expired(now int64) bool {
	at, ok := s.deadline()
	return ok && now >= at
}

// readable reports whether clients may use the stream at now.
func (s *state) readable(now int64) error {
	switch {
	case s.deleted:
		return ErrGone
	case s.pending:
		return ErrIncompleteFork
	case s.lapsed != 0 || s.expired(now):
		if len(s.refs()) > 0 {
			return ErrGone
		}
		return ErrNotFound
	}
	return nil
}

// described is info where it is kept.
func (s *state) described() *Info {
	info := s.info()
	return &info
}

func (s *state) info() Info {
	few := s.few()
	return Info{
		Name: s.name, ID: s.id, ContentType: s.media.contentType, JSON: s.media.json,
		Base: s.base(), Tail: s.tail, Closed: s.closed, Created: s.created,
		Expiry: s.expiry, Past: s.past, Fork: s.fork,
		Counted: s.counted, Records: s.records, Digest: s.digest,
		First: few.first.Position, FirstRecord: few.first.Records, Snapshot: few.snapshot,
		StoredIdentity: few.identity,
	}
}

// rare is what few streams have. It is apart from the state because a million streams at rest do
// without.
type rare struct {
	refs     []string   // forks that read this stream, by reference token
	before   uint64     // records before the first byte of a fork's own
	first    Mark       // where clients may begin to read
	start    Mark       // what is kept: from first on, or more while forks read the stream
	snapshot *Published // the newest one; nil if there is none

	identity   string // empty if it is derived
	attributes string
	dates      []Dated // ascending; of streams in buckets that keep so many days
}

func (r *rare) clone() *rare {
	if r == nil {
		return nil
	}
	c := *r
	c.refs = slices.Clone(r.refs) // dates are replaced as a whole
	return &c
}

// change returns what few streams have, for a change. The stream is the caller's to change.
func (s *state) change() *rare {
	if s.rare == nil {
		s.rare = new(rare)
	}
	return s.rare
}

// few returns what few streams have, not to be modified.
func (s *state) few() rare {
	if s.rare == nil {
		return rare{}
	}
	return *s.rare
}

// refs returns the references of forks, not to be modified.
func (s *state) refs() []string { return s.few().refs }

// Attributes are a small JSON object that applications keep beside a stream: a title, say. The machine does not look
// into them. A stream has them in one normal form, so that equal objects are equal bytes; none is the empty string.

// MaxAttributes bounds the bytes of a stream's attributes.
const MaxAttributes = 16 << 10

// setAttributes carries out OpAttributes, also for a closed stream. It is no use of the stream: its expiry stays.
func (m *Machine) setAttributes(c *Command, events []Event) (Result, []Event) {
	s, err := m.writable(c.Name, c.Now)
	if err != nil {
		return Result{Err: err}, events
	}
	if err := s.checkCondition(c); err != nil {
		return s.conditionFailed(c, err), events
	}
	if s.attributes() != string(c.Attributes) {
		events = append(events, Event{Name: s.name, ID: s.present(), From: s.tail, To: s.tail, Closed: s.closed, Attributes: true})
	}
	m.local.overheads.countStream(s, -1)
	s.keepAttributes(c.Attributes)
	m.local.overheads.countStream(s, 1)
	return Result{Next: s.at(s.tail), Closed: s.closed, Info: s.described()}, events
}

// attributes returns the stream's attributes.
func (s *state) attributes() string {
	if s.rare == nil {
		return ""
	}
	return s.rare.attributes
}

func (s *state) keepAttributes(attributes []byte) {
	if len(attributes) > 0 || s.rare != nil {
		s.change().attributes = string(attributes)
	}
}
