package stream

import (
	"slices"

	"ursula/core/stream/ring"
)

// state is the state of one stream.
//
// States are copy-on-write. Apply may change a state in place only if its generation equals
// Machine.generation. A state with an older generation is shared with a Raft snapshot, and
// generation 0 marks an unmodified copy of an entry in the index. Machine.mutable copies both kinds
// before they are changed.
type state struct {
	generation uint32 // placed next to the flags to avoid padding

	closed  bool
	deleted bool // soft-deleted: only forks read it
	pending bool // a pending fork: its creation is not complete
	// counted reports whether the records field holds the number of JSON messages, including
	// inherited ones.
	counted bool
	absent  bool // a tombstone: there is no stream of this name. Only streamSet has these

	changing bool // the command in progress may change it: see streamSet.beginChange

	name  Name
	id    uint64
	media *media

	tail      uint64
	records   uint64
	digest    *Digest // nil if the stream predates digests and has not grown since
	hot       ring.Buffer
	cold      []coldRange // locations of the flushed bytes, adjacent and ascending
	created   int64
	touched   int64
	expiredAt int64 // when the stream was found expired, by the leader's clock; 0: not expired
	expiry    Expiry

	*writers // nil until an append has a producer or a Stream-Seq

	// history lists the positions whose offsets carry an incarnation other than id; nil for most
	// streams.
	history *OffsetHistory
	fork    *Fork
	extra   *extraFields // nil for most streams

	// The remaining fields are never replicated.

	// changed is the log index of the last change; a flush counts only if it relocates already
	// flushed bytes.
	changed    uint64
	flushStamp uint64 // log index of the last flush
	// ticket identifies the stream's item in local.dirty, the queue of streams to flush; 0: not
	// queued.
	ticket uint64
}

// writers holds a stream's last Stream-Seq and its producers. It is allocated separately to save
// memory, because most idle streams have neither.
type writers struct {
	seq       string
	producers producers
}

// ensureWriters allocates s.writers if c has a producer or a Stream-Seq.
func (s *state) ensureWriters(c *Command) {
	if s.writers == nil && (c.Producer.ID != "" || c.Seq != "") {
		s.writers = new(writers)
	}
}

// readWriters returns s.writers, or the zero value if that is nil. The caller must not modify it.
func (s *state) readWriters() writers {
	if s.writers == nil {
		return writers{}
	}
	return *s.writers
}

// coldRange is a flushed range. It does not store the stream position at which it begins, because
// that is where the previous range ends. A stream's first range begins at the position that the
// method state.begin returns.
type coldRange struct {
	to      uint64
	object  uint64
	offset  uint64
	records uint64 // number of records up to the end of the range, if the stream counts them
}

// clone returns a copy of s with the given copy-on-write generation. Changing the copy does not
// affect s.
func (s *state) clone(generation uint32) *state {
	c := *s
	c.generation = generation
	c.hot = s.hot.Clone()
	if s.writers != nil {
		c.writers = &writers{seq: s.seq, producers: s.producers.clone()}
	}
	c.extra = s.extra.clone()
	c.cold = slices.Clip(s.cold)
	return &c
}

// base returns the position of the first byte that is not inherited: 0, or the position at which a
// fork diverges.
func (s *state) base() uint64 {
	if s.fork == nil {
		return 0
	}
	return s.fork.At
}

// flushed returns the position up to which the stream's own bytes are stored in cold objects.
func (s *state) flushed() uint64 {
	if len(s.cold) == 0 {
		return s.begin().Position
	}
	return s.cold[len(s.cold)-1].to
}

// rangeBytes returns the length of the flushed range s.cold[i].
func (s *state) rangeBytes(i int) uint64 {
	if i == 0 {
		return s.cold[0].to - s.begin().Position
	}
	return s.cold[i].to - s.cold[i-1].to
}

// unflushed returns how many of the stream's bytes are not yet in a cold object.
func (s *state) unflushed() int64 { return int64(s.tail - s.flushed()) }

// A stream with a sliding TTL lives TTL/slackDivisor longer than its TTL (see Expiry.Slack).
// Expiring late is safe.
const slackDivisor = 8

// deadline returns when the stream expires, in Unix milliseconds. ok is false if it never does.
func (s *state) deadline() (at int64, ok bool) { return s.expiry.Deadline(s.touched) }

// Deadline returns when a stream expires that was last used at the time touched. ok is false if it
// never does.
func (l Expiry) Deadline(touched int64) (at int64, ok bool) {
	switch {
	case l.ExpiresAt != 0:
		return l.ExpiresAt, true
	case l.TTL >= 0:
		return touched + l.idle() + l.Slack(), true
	}
	return 0, false
}

func (s *state) expired(now int64) bool {
	at, ok := s.deadline()
	return ok && now >= at
}

// readable returns nil if clients may use the stream at now, and otherwise the error to give them.
func (s *state) readable(now int64) error {
	switch {
	case s.deleted:
		return ErrGone
	case s.pending:
		return ErrIncompleteFork
	case s.expiredAt != 0 || s.expired(now):
		if s.refCount() > 0 {
			return ErrGone
		}
		return ErrNotFound
	}
	return nil
}

// infoPointer returns a pointer to the stream's Info, for use in a Result. The encoding of a Result
// has no fold.
func (s *state) infoPointer() *Info {
	info := s.info()
	info.Fold = nil
	return &info
}

func (s *state) info() Info {
	extra := s.readExtra()
	return Info{
		Name:           s.name,
		ID:             s.id,
		ContentType:    s.media.contentType,
		JSON:           s.media.json,
		Base:           s.base(),
		Tail:           s.tail,
		Closed:         s.closed,
		Created:        s.created,
		Expiry:         s.expiry,
		History:        s.history,
		Fork:           s.fork,
		Counted:        s.counted,
		Records:        s.records,
		Digest:         s.digest,
		First:          extra.first.Position,
		FirstRecord:    extra.first.Records,
		Snapshot:       extra.snapshot,
		Fold:           extra.fold,
		StoredIdentity: extra.identity,
	}
}

// extraFields holds the optional fields of a stream. It is nil for most streams, to save memory.
type extraFields struct {
	refs    []string // the inline references: the Fork.Ref of forks that read this stream
	refRows int      // number of further references (references.go)
	before  uint64   // number of records that a fork inherits
	first   Mark     // the first byte that clients may read
	// start is the first byte still stored; less than the field first while forks keep trimmed
	// bytes.
	start    Mark
	snapshot *Published // the current stream snapshot, or nil
	fold     *Fold      // the current fold, or nil

	identity   string // empty if the identity is derived from the name and creation time
	attributes string
	// dates record the age of the stream's bytes; ascending; only in buckets with retention by age.
	dates []Dated
}

func (r *extraFields) clone() *extraFields {
	if r == nil {
		return nil
	}
	c := *r
	// dates needs no copy, because that slice is never changed in place.
	c.refs = slices.Clone(r.refs)
	return &c
}

// editExtra returns the optional fields for modification, and allocates them if necessary. s must
// be modifiable (see Machine.mutable).
func (s *state) editExtra() *extraFields {
	if s.extra == nil {
		s.extra = new(extraFields)
	}
	return s.extra
}

// readExtra returns the optional fields for reading, or the zero value if the stream has none.
func (s *state) readExtra() extraFields {
	if s.extra == nil {
		return extraFields{}
	}
	return *s.extra
}

// A stream's attributes are a small JSON object in which an application can store, for example, a
// title. The machine does not parse the JSON. It receives it in a normalized form, in which equal
// objects have equal bytes. The empty string means no attributes.

// MaxAttributes bounds the bytes of a stream's attributes.
const MaxAttributes = 16 << 10

// setAttributes applies OpAttributes. It also works on a closed stream, and does not renew a
// sliding TTL.
func (m *Machine) setAttributes(c *Command, events []Event) (Result, []Event) {
	s, err := m.writable(c.Name, c.Now)
	if err != nil {
		return Result{Err: err}, events
	}
	if err := m.checkAttributes(s, c.If); err != nil {
		return s.conditionFailed(c, err), events
	}
	if s.attributes() != string(c.Attributes) {
		events = append(events, Event{Name: s.name, ID: s.currentIncarnation(), From: s.tail, To: s.tail, Closed: s.closed, Attributes: true})
	}
	m.local.overheads.countStream(s, -1)
	s.setAttributes(c.Attributes)
	m.local.overheads.countStream(s, 1)
	return Result{Next: s.at(s.tail), Closed: s.closed, Info: s.infoPointer()}, events
}

func (s *state) attributes() string {
	if s.extra == nil {
		return ""
	}
	return s.extra.attributes
}

func (s *state) setAttributes(attributes []byte) {
	if len(attributes) > 0 || s.extra != nil {
		s.editExtra().attributes = string(attributes)
	}
}
