package stream

import (
	"cmp"
	"fmt"
	"strings"

	"ursula/core/base/feature"
	"ursula/core/base/invariants"
)

// DefaultContentType is the content type of a stream that is created without one.
const DefaultContentType = "application/octet-stream"

// create creates a stream, or succeeds if one exists with the same configuration (PROTOCOL.md 5.1).
// A fork starts as pending. It becomes visible after its source, which may be in another group, has
// recorded the fork's reference (see fork.go).
//
// From feature.CreateProducer on, a new stream records c.Producer as an append of the initial data
// would. A command that matches an existing stream stores neither its data nor its producer.
func (m *Machine) create(c *Command, events []Event) (Result, []Event) {
	s, taken := m.streams.Get(c.Name)
	if taken && s.expiredAt != 0 {
		// A clock correction may have undone the expiry.
		s, events = m.recordExpiry(s, c.Now, events)
	}
	if taken && !s.replaceable(c.Now) {
		return matchExisting(s, c), events
	}
	if !m.allowsCreate(c.Name.Bucket()) {
		return Result{Err: ErrNoBucket}, events
	}
	if c.Confirm {
		return Result{Err: ErrTooManyStreams}, events
	}
	switch {
	case c.Fork != nil && c.Fork.At > MaxOffset-uint64(len(c.Data)):
		return Result{Err: ErrFull}, events
	case m.lastStream > MaxIncarnation-MaxGroups:
		return Result{Err: ErrIncarnations}, events
	}
	if taken {
		m.remove(s)
		events = append(events, goneEvent(s))
	}
	s = m.newState(c)
	m.add(s)
	own := c
	if c.Snapshot != nil {
		m.setSnapshot(s, c)
		own = &Command{Data: c.Data[c.Snapshot.Size:], Deferred: c.Deferred}
	}
	if c.Fold != nil {
		m.setFold(s, c)
		own = &Command{Data: own.Data[:uint64(len(own.Data))-c.Fold.Size], Deferred: c.Deferred}
	}
	first := s.records
	var stored []byte
	if len(own.Data) > 0 {
		stored = m.store(s, own)
	}
	r := Result{Created: true, Next: s.at(s.tail), Closed: s.closed}
	if c.CreatesWithProducer() && m.featureVersion >= feature.CreateProducer {
		s.ensureWriters(c)
		var none *recordRanges
		r.Producer = s.producers.accept(nil, c.Producer, s.tail, c.Now, none.with(s.recordsSince(first)))
	}
	if c.Fork != nil {
		s.pending = true
		tree(&m.pending).Set(s.name, struct{}{})
		r.Pending = s.fork
	} else {
		events = append(events, createdEvent(s, stored))
	}
	r.Info = s.infoPointer()
	return r, events
}

func (m *Machine) newState(c *Command) *state {
	s := &state{
		generation: m.generation,
		name:       Name(strings.Clone(string(c.Name))),
		id:         m.nextIncarnation(c),
		media:      m.local.media.of(cmp.Or(c.ContentType, DefaultContentType)),
		closed:     c.Close,
		created:    c.Now,
		touched:    c.Now,
		expiry:     c.Expiry,
		history:    c.History,
		fork:       c.Fork.clone(),
	}
	if c.First.Position > 0 {
		s.editExtra().first, s.extra.start = c.First, c.First
	}
	s.tail = s.base()
	s.hot.Reset(s.tail)
	m.startCountAndDigest(s, c)
	s.setAttributes(c.Attributes)
	m.assignIdentity(s, c)
	return s
}

// replaceable reports whether a new stream may replace s under the same name. That is so if s has
// expired, is not soft-deleted, and has no forks.
func (s *state) replaceable(now int64) bool {
	return s.refCount() == 0 && !s.deleted && (s.expiredAt != 0 || s.expired(now))
}

// matchExisting returns the result of an OpCreate for a name that is taken. The command succeeds if
// the existing stream has the requested configuration.
func matchExisting(s *state, c *Command) Result {
	switch {
	case s.pending:
		invariants.Mark("stream: a create finds a pending fork under its name")
		return Result{Err: ErrPending, Pending: s.fork}
	case s.deleted, s.expiredAt != 0, s.expired(c.Now):
		return Result{Err: ErrExists}
	case s.checkIdentity(c) != nil:
		return Result{Err: fmt.Errorf("%w: its identity is %s, not %s", ErrExists, s.identity(), c.Identity)}
	case !sameType(s, c):
		return Result{Err: fmt.Errorf("%w: %s", ErrExists, bothTypes(cmp.Or(c.ContentType, DefaultContentType), s.media.contentType))}
	case !sameConfiguration(s, c):
		return Result{Err: ErrExists}
	}
	return Result{Next: s.at(s.tail), Closed: s.closed, Info: s.infoPointer()}
}

func sameConfiguration(s *state, c *Command) bool {
	return sameType(s, c) && s.closed == c.Close && sameFork(s, c.Fork) && s.attributes() == string(c.Attributes) &&
		(s.expiry == c.Expiry || c.Fork != nil && c.Fork.Inherits)
}

// sameType reports whether an OpCreate asks for the content type that the existing stream s has. A
// command may omit the content type, which means DefaultContentType. The exception is a command
// that creates a fork: without a content type it matches any type, because a fork inherits the type
// of its source.
func sameType(s *state, c *Command) bool {
	switch {
	case c.ContentType != "":
		return sameMedia(s.media.contentType, c.ContentType)
	case c.Fork != nil:
		return true
	}
	return sameMedia(s.media.contentType, DefaultContentType)
}

// sameFork reports whether the fork that an OpCreate asks for matches the existing stream s. It
// compares only what the client chose. It ignores the fields that the server filled in, such as
// SourceID, At and Ref.
func sameFork(s *state, asked *Fork) bool {
	kept := s.fork
	if kept == nil || asked == nil {
		return kept == asked
	}
	info := s.info()
	return kept.Origin() == asked.Source && kept.Sub == asked.Sub && kept.Inherits == asked.Inherits &&
		(asked.Requested.Position == CurrentTail || info.Resolve(asked.Requested).Same(info.Resolve(s.requested())))
}

// requested returns the Stream-Fork-Offset of the request that created the fork s. If that request
// had none, it asked for the source's tail, and requested returns the offset at which the fork
// diverges from its source.
func (s *state) requested() Offset {
	if s.fork.Requested.Position == CurrentTail {
		return s.at(s.fork.At)
	}
	return s.fork.Requested
}

// store appends the command's data to s.hot, advances the tail, and returns the stored copy.
func (m *Machine) store(s *state, c *Command) []byte {
	stored := m.appendData(s, c.Data, c.Ends)
	m.extendCountAndDigest(s, stored, c.Deferred)
	return stored
}

func (m *Machine) appendData(s *state, data []byte, ends []uint64) []byte {
	before := s.hot.Size()
	stored := s.hot.Append(data, ends...)
	s.tail += uint64(len(data))
	m.countWritten(s, len(data))
	m.local.grew(s, len(data), s.hot.Size()-before)
	return stored
}

// createdEvent returns the event for a stream that has become visible to clients. data is the
// stream's initial content. Pass nil to leave the content out of the event. Live readers must then
// read it from the stream.
func createdEvent(s *state, data []byte) Event {
	return Event{Name: s.name, ID: s.currentIncarnation(), From: s.base(), To: s.tail, Data: data, Closed: s.closed}
}

func goneEvent(s *state) Event {
	return Event{Name: s.name, ID: s.currentIncarnation(), From: s.tail, To: s.tail, Gone: true}
}
