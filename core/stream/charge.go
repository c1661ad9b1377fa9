package stream

import "strings"

// Charge is what one stream adds to the usage of its bucket, together with its internal streams.
type Charge struct {
	Bytes         int64 // the stream's part of BucketUsage.Bytes
	MetadataBytes int64 `json:",omitempty"` // size of the stream's attributes

	Pending bool `json:",omitempty"` // a fork that is still being created
	Deleted bool `json:",omitempty"` // deleted or expired
	Expired bool `json:",omitempty"` // the stream is in its grace period; only its bytes count

	ForkCount int  `json:",omitempty"` // the forks that hold a reference to it
	Pinned    bool `json:",omitempty"` // forks keep the stream, or bytes trimmed from it
	// Forks names some of the forks of a pinned stream. They may be in any group, so a Machine
	// leaves it empty.
	Forks []Name `json:",omitempty"`
}

// MaxNamedForks limits the length of Charge.Forks.
const MaxNamedForks = 100

// Selection selects the streams of a listing with charges.
type Selection string

// The values of Selection.
const (
	AllCharged    Selection = "all"     // all streams, including those that clients cannot see
	PinnedDeleted Selection = "deleted" // the deleted or expired streams that have forks
)

// ListCharged is like List, but returns the selected streams, with Info.Charge. It never returns
// an internal stream. For PinnedDeleted, it reads no ordinary stream from the index.
func (m *Machine) ListCharged(which Selection, prefix string, startName Name, now int64, maxEntries int) (found []Info, next Name) {
	next = m.streams.step(which == PinnedDeleted, prefix, startName, maxEntries, func(s *state) {
		if which == AllCharged || s.refCount() > 0 && s.isGone(now) {
			info := s.info()
			info.Touched, info.Charge = s.touched, m.charge(s, now)
			found = append(found, info)
		}
	})
	return found, next
}

// ListForks is like List, but returns only forks, including those that clients cannot see. It
// reads no ordinary stream from the index.
func (m *Machine) ListForks(prefix string, startName Name, maxEntries int) (found []Info, next Name) {
	next = m.streams.step(true, prefix, startName, maxEntries, func(s *state) {
		if s.fork != nil {
			found = append(found, Info{Name: s.name, Fork: s.fork})
		}
	})
	return found, next
}

// isGone reports whether the stream is deleted or has expired.
func (s *state) isGone(now int64) bool { return !s.pending && s.readable(now) != nil }

func (m *Machine) charge(s *state, now int64) *Charge {
	extra := s.readExtra()
	c := &Charge{
		Bytes: s.stored(), MetadataBytes: s.overhead().MetadataBytes,
		Pending: s.pending, Deleted: s.isGone(now), ForkCount: s.refCount(),
	}
	c.Expired = c.Deleted && !s.deleted
	c.Pinned = c.ForkCount > 0 && (c.Deleted || extra.start != extra.first)
	for _, name := range [...]Name{s.name.Snapshot(), s.name.Fold(), s.name.forkCopy()} {
		if internal, ok := m.streams.Get(name); ok {
			c.Bytes += internal.stored()
		}
	}
	return c
}

// step takes one step of a listing. It examines at most maxEntries entries that have the prefix,
// and visits the streams among them that are not internal. If onlyRetained is set, it may skip
// the streams that eachRetained skips. It returns the name at which to continue, or "" at the end.
func (t *streamSet) step(onlyRetained bool, prefix string, startName Name, maxEntries int, visit func(*state)) (next Name) {
	examine := func(s *state) bool {
		switch {
		case !strings.HasPrefix(string(s.name), prefix):
			return false
		case maxEntries == 0:
			next = s.name
			return false
		case !s.absent && !s.name.isInternal():
			visit(s)
		}
		maxEntries--
		return true
	}
	if onlyRetained {
		withoutRefRows(t.ascendRetained, startName, examine)
	} else {
		t.ascendStreams(startName, examine)
	}
	return next
}
