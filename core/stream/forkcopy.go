package stream

import (
	"slices"
	"strings"
)

// A fork must not keep a stream of another bucket alive. So from feature version 2, a fork whose
// source is in another bucket gets a private copy of its inherited bytes. The copy is an internal
// stream in the fork's bucket and group, in which each byte has the position that it has in the
// source. Once the fork has switched to the copy, reads treat the copy like a soft-deleted source.
// Two commands, OpCopy and OpDetach, do the work:
//
//	OpCopy    appends the next bytes of the source to the copy; proposed until the copy is complete
//	OpDetach  makes the copy the fork's source, releases the old source, and completes the fork if it is pending
//
// Applying either command twice is harmless. Trimming or removing a fork also trims or removes its
// copy.

// originSeparator is used in the Ref of a fork that has switched to its private copy of the
// inherited bytes (OpDetach). Such a Ref has three parts: the original Ref, this separator, and the
// name of the fork's former source.
const originSeparator = "\x00"

// Foreign reports whether the fork's source is in another bucket than the fork. name is the fork's
// name.
func (f *Fork) Foreign(name Name) bool { return f.Source.Bucket() != name.Bucket() }

// Copied reports whether the fork reads a private copy of its inherited bytes, which count toward
// its bucket.
func (f *Fork) Copied() bool { return f.Source.isForkCopy() }

// token returns the Ref with which the fork was created, without the suffix that OpDetach adds (see
// originSeparator).
func (f *Fork) token() string {
	token, _, _ := strings.Cut(f.Ref, originSeparator)
	return token
}

// Origin returns the name of the stream that the client forked, even if the fork now reads from a
// private copy of it.
func (f *Fork) Origin() Name {
	if _, origin, detached := strings.Cut(f.Ref, originSeparator); detached {
		return Name(origin)
	}
	return f.Source
}

// Copying is the progress of a fork in copying its inherited bytes from a source in another bucket.
type Copying struct {
	From, To uint64 // the range of the source that is still to be copied
	JSON     bool
	Pending  bool // clients cannot see the fork yet
}

// Copying returns how far the named fork has copied its inherited bytes. ref must be the Fork.Ref
// with which the fork was created. Copying returns false if there is no such fork, or if the fork
// needs no copy. It does not modify the machine.
func (m *Machine) Copying(name Name, ref string) (Copying, bool) {
	s, ok := m.forkWith(name, ref)
	if !ok || !s.fork.Foreign(name) {
		return Copying{}, false
	}
	c := Copying{From: s.inheritedStart().Position, To: s.fork.At, JSON: s.media.json, Pending: s.pending}
	if dst, ok := m.streams.Get(name.forkCopy()); ok {
		c.From = dst.tail
	}
	return c, true
}

// forkWith returns the fork with the given name and original Ref, whether or not clients can see
// it.
func (m *Machine) forkWith(name Name, ref string) (*state, bool) {
	s, ok := m.streams.Get(name)
	return s, ok && s.fork != nil && s.fork.token() == ref
}

// inheritedStart returns the first inherited byte that the fork s still needs. A trim of s moves
// that point forward, unless forks of s still read the trimmed bytes. If s needs no inherited bytes
// at all, the result is their end, s.fork.At.
func (s *state) inheritedStart() Mark {
	if start := s.readExtra().start; start.Position < s.fork.At {
		return start
	}
	return Mark{s.fork.At, s.inheritedRecords()}
}

// copyChunk applies OpCopy: it appends a chunk to a fork's private copy of its inherited bytes. It
// ignores a chunk that does not start at the copy's tail.
func (m *Machine) copyChunk(c *Command) Result {
	s, ok := m.forkWith(c.Name, c.Ref)
	if !ok {
		return Result{Err: ErrNotFound}
	}
	if !s.fork.Foreign(s.name) {
		return Result{}
	}
	dst, err := m.copyOf(s)
	if err != nil || c.Position != dst.tail || uint64(len(c.Data)) > s.fork.At-dst.tail {
		return Result{Err: err}
	}
	if s.pending {
		// Renew the TTL: if the fork expired while copying, a retried create would start the copy
		// over.
		s = m.mutable(s)
		m.use(s, c.Now)
	}
	if dst.counted {
		dst.records += CountRecords(c.Data)
	}
	before := dst.hot.Size()
	dst.hot.Append(c.Data, c.Ends...)
	dst.tail += uint64(len(c.Data))
	m.countStored(dst, int64(len(c.Data)))
	m.local.grew(dst, len(c.Data), dst.hot.Size()-before)
	return Result{}
}

// copyOf returns the internal stream that holds a fork's private copy of its inherited bytes, and
// creates that stream if necessary. s is the fork, whose source is in another bucket. The caller
// may modify the result.
func (m *Machine) copyOf(s *state) (*state, error) {
	if dst, ok := m.streams.Get(s.name.forkCopy()); ok {
		return m.mutable(dst), nil
	}
	if m.lastStream > MaxIncarnation-MaxGroups {
		return nil, ErrIncarnations
	}
	m.lastStream += MaxGroups
	start := s.inheritedStart()
	dst := &state{
		generation: m.generation,
		name:       s.name.forkCopy(),
		id:         m.lastStream,
		media:      s.media,
		closed:     true,
		counted:    s.counted,
		tail:       start.Position,
		records:    start.Records,
		created:    m.now,
		touched:    m.now,
		expiry:     Forever(),
		extra:      &extraFields{refs: []string{s.fork.detachedRef()}, first: start, start: start},
	}
	dst.hot.Reset(dst.tail)
	m.add(dst)
	m.retire(dst)
	return dst, nil
}

func (f *Fork) detachedRef() string { return f.Ref + originSeparator + string(f.Source) }

// detachFork applies OpDetach. It returns ErrPending until the fork has copied all its inherited
// bytes.
func (m *Machine) detachFork(c *Command, events []Event) (Result, []Event) {
	s, ok := m.forkWith(c.Name, c.Ref)
	if ok && s.fork.Foreign(s.name) {
		if progress, _ := m.Copying(c.Name, c.Ref); progress.From < progress.To {
			return Result{Err: ErrPending}, events
		}
		dst, err := m.copyOf(s)
		if err != nil {
			return Result{Err: err}, events
		}
		m.adoptCopy(m.mutable(s), dst)
	}
	return m.activate(c, events)
}

// adoptCopy makes the fork s read its inherited bytes from dst, its private copy of them. The copy
// must be complete. The fork's reference to its former source is queued in m.outbox, for a later
// OpRelease.
func (m *Machine) adoptCopy(s, dst *state) {
	m.queueRelease(s.fork)
	f := *s.fork
	f.Source, f.SourceID, f.Ref = dst.name, dst.id, s.fork.detachedRef()
	s.fork = &f
	m.trimCopy(s)
}

// adoptCopies finds the forks that still read from a source in another bucket, although their
// private copy of the inherited bytes is complete. It switches each of them over to its copy.
//
// Call it on a state that was rebuilt from checkpoints. Groups write their checkpoints at different
// times, so such a fork's source may be missing: the fork's group may have written its checkpoint
// before the fork switched to its copy, and the source's group after the source was removed.
func (m *Machine) adoptCopies() {
	if m.totals().foreignForks == 0 {
		return
	}
	m.updateRetained((*state).isForeignFork, func(s *state) {
		dst, ok := m.streams.Get(s.name.forkCopy())
		if ok && dst.tail == s.fork.At && slices.Contains(dst.refs(), s.fork.detachedRef()) {
			m.adoptCopy(s, dst)
		}
	})
}

func (s *state) isForeignFork() bool { return s.fork != nil && s.fork.Foreign(s.name) }

// trimCopy applies a fork's trim to its private copy of the inherited bytes, so that the trimmed
// bytes are freed there too. It does nothing unless the fork reads from such a copy.
func (m *Machine) trimCopy(s *state) {
	if s.fork == nil || !s.fork.Source.isForkCopy() {
		return
	}
	start := s.inheritedStart()
	if dst, ok := m.streams.Get(s.fork.Source); ok && start.Position > dst.readExtra().start.Position {
		m.pinCopy(s, dst)
		dst = m.mutable(dst)
		dst.editExtra().first = start
		m.discardTrimmed(dst)
	}
}

// leaveSource frees the inherited bytes of a fork that is being removed. It removes the fork's
// private copy of those bytes, if any. If the fork still refers to its original source, leaveSource
// queues that reference in m.outbox, for a later OpRelease.
func (m *Machine) leaveSource(s *state) {
	if dst, ok := m.streams.Get(s.name.forkCopy()); ok {
		m.pinCopy(s, dst)
		m.remove(dst)
	}
	if !s.fork.Source.isForkCopy() {
		m.queueRelease(s.fork)
	}
}

// Chunk builds the next OpCopy for a fork that is copying its inherited bytes. The command's data
// ends at a record boundary, so that the copy has the same records as the source.
type Chunk struct {
	Copying
	data []byte
	ends []uint64 // stream positions at which records in data end, ascending
}

// End returns the position after the bytes added so far.
func (c *Chunk) End() uint64 { return c.From + uint64(len(c.data)) }

// Add adds the next bytes of the source to the chunk. ends lists the record ends within these
// bytes, as stream positions. For JSON, Add ignores ends, and finds the message boundaries in the
// bytes.
func (c *Chunk) Add(parts [][]byte, ends []uint64) {
	for _, part := range parts {
		if c.JSON {
			c.addLastMessageEnd(part)
		}
		c.data = append(c.data, part...)
	}
	if !c.JSON {
		c.ends = append(c.ends, ends...)
	}
	if c.End() == c.To {
		c.ends = append(c.ends, c.To)
	}
}

// addLastMessageEnd records where the last message in the next part ends, if one does.
func (c *Chunk) addLastMessageEnd(part []byte) {
	if length := CutJSON(part); length > 0 {
		c.ends = append(c.ends, c.End()+uint64(length))
	}
}

// Full reports whether the chunk is ready to be sent. That is so in two cases:
//   - The chunk reaches the end of the inherited bytes.
//   - The chunk has at least size bytes, and contains the end of a record.
func (c *Chunk) Full(size int) bool { return c.End() == c.To || len(c.ends) > 0 && len(c.data) >= size }

// Command returns an OpCopy with the chunk's bytes up to the last record boundary. Call it only if
// Full returns true.
func (c *Chunk) Command(name Name, ref string) *Command {
	ends := slices.Compact(c.ends)
	last := len(ends) - 1
	command := &Command{Op: OpCopy, Name: name, Ref: ref, Position: c.From, Data: c.data[:ends[last]-c.From]}
	if !c.JSON {
		for _, end := range ends[:last] {
			command.Ends = append(command.Ends, end-c.From)
		}
	}
	return command
}

// Leftovers and ForeignForks help to clean up after a bucket is deleted. Leftovers finds the
// bucket's remaining streams, and ForeignForks finds the forks that still read them. Both may read
// millions of entries, so they are methods of a Snapshot. They call more before each entry, and
// stop early if it returns false. Check Err afterwards.

// Leftovers returns at most limit streams of a bucket that still exist, but that clients can no
// longer see. These are expired streams and soft-deleted streams. The result has at most one
// soft-deleted stream, which is enough to tell the caller that forks still read from the bucket.
func (s *Snapshot) Leftovers(bucket string, now int64, limit int, more func() bool) (found []Info) {
	pinned := false
	s.streams.ascendStreams(Name(bucket+"/"), func(st *state) bool {
		switch {
		case st.name.Bucket() != bucket, !more():
			return false
		case st.absent, st.name.isInternal(), st.pending, st.readable(now) == nil, st.deleted && pinned:
		default:
			found, pinned = append(found, st.info()), pinned || st.deleted
		}
		return len(found) < limit
	})
	return found
}

// ForeignForks returns at most limit forks that have their source in the given bucket, but are
// themselves in another bucket. It includes forks that clients cannot see. It reads all forks of
// the group, their sources, and the expired streams.
func (s *Snapshot) ForeignForks(bucket string, limit int, more func() bool) (found []Info) {
	s.streams.eachRetained(func(st *state) bool {
		if !more() {
			return false
		}
		if st.fork != nil && st.fork.Source.Bucket() == bucket && st.fork.Foreign(st.name) {
			found = append(found, st.info())
		}
		return len(found) < limit
	})
	return found
}
