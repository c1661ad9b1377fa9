package stream

import (
	"encoding/binary"
	"errors"
	"slices"

	"ursula/core/base/feature"
)

// Fold describes the compaction of a State stream: a subsequence of the messages before a position
// that gives a new reader the same rows as all of them. It is immutable.
//
// The machine does not make folds (see package fold). It stores their content in an internal
// stream, like that of a stream snapshot, and keeps automatic trims from passing them.
type Fold struct {
	At      uint64 // the position up to which the fold replaces the stream
	Records uint64 // number of records before At, if the stream counts them
	Size    uint64 // size of the content, at most At
	// ID is the incarnation of the internal stream; 0 if there is no content, because the first
	// fold was too large.
	ID uint64

	// TooLarge means that the next fold exceeded the limits; below feature.Recovery there will be
	// no other.
	TooLarge bool
}

// HasContent reports whether readers can start with the fold. f may be nil.
func (f *Fold) HasContent() bool { return f != nil && f.ID != 0 }

// Start returns the position that the fold's first byte has for readers. The fold ends where the
// rest of the stream begins.
func (f *Fold) Start() uint64 { return f.At - f.Size }

// NeedsFold reports whether the stream has rows that only its fold has.
func (i *Info) NeedsFold() bool { return i.First > 0 && i.Fold.HasContent() }

// Beginning returns an offset from which a reader gets all that the stream has: the earliest
// retained one, or one that stands for the whole fold.
func (i *Info) Beginning() Offset {
	if i.NeedsFold() {
		return Offset{Incarnation: i.Fold.ID}
	}
	return i.Written(i.First)
}

// InFold reports whether a client's offset is one of the stream's current fold.
func (i *Info) InFold(o Offset) bool {
	return i.Fold.HasContent() && o.Incarnation == i.Fold.ID && (o.Position == 0 || i.Fold.Start() <= o.Position && o.Position < i.Fold.At)
}

// ErrStaleFold refuses an OpFold if the stream was trimmed or folded since the proposer read it.
var ErrStaleFold = errors.New("the fold does not fit the stream any more")

// InheritFold adds the fold of a fork's source to c, the command that creates the fork. f is nil if
// the fork inherits none. The content is put at the end of c.Data.
func (c *Command) InheritFold(f *Fold, content []byte) {
	c.Data, c.Fold = slices.Clip(c.Data[:len(c.Data)-len(c.foldContent())]), nil
	if f != nil {
		c.Data, c.Fold = append(c.Data, content...), &Fold{At: f.At, Records: f.Records, Size: f.Size}
	}
}

func (c *Command) foldContent() []byte {
	if c.Fold == nil {
		return nil
	}
	return c.Data[uint64(len(c.Data))-c.Fold.Size:]
}

func (c *Command) validFold() bool {
	if f := c.Fold; f != nil && !f.TooLarge {
		return f.Size == uint64(len(c.Data)) && f.validSize()
	}
	return len(c.Data) == 0
}

func (f *Fold) validSize() bool { return 0 < f.Size && f.Size <= f.At }

// validInheritedFold reports whether the Fold of an OpCreate is valid. It assumes that the other
// fields are.
func (c *Command) validInheritedFold() bool {
	f, available := c.Fold, uint64(len(c.Data))
	if c.Snapshot != nil {
		available -= c.Snapshot.Size
	}
	return f == nil || c.Fork != nil && f.validSize() && f.Size <= available && c.First.Position <= f.At && f.At <= c.Fork.At
}

// fold applies OpFold. It replaces a stream's fold by c.Fold, marks it as outdated if
// c.Fold.TooLarge is set, or removes it if c.Fold is nil. It does not renew a sliding TTL.
func (m *Machine) fold(c *Command) Result {
	s, err := m.writable(c.Name, c.Now)
	if err != nil {
		return Result{Err: err}
	}
	info, next := s.info(), c.Fold
	var old Fold
	if info.Fold != nil {
		old = *info.Fold
	}
	switch {
	case s.id != c.ID:
		err = ErrForeignOffset
	case !s.media.json:
		err = ErrContentType
	case next == nil && info.NeedsFold(), next != nil && (!info.Foldable() || old.TooLarge && m.featureVersion < feature.Recovery):
		err = ErrStaleFold
	case next == nil:
		m.dropFold(s)
	case next.TooLarge:
		old.TooLarge = true
		s.editExtra().fold = &old
	case next.At <= old.At, next.At < info.First, next.At > s.tail:
		err = ErrStaleFold
	case m.lastStream > MaxIncarnation-MaxGroups:
		err = ErrIncarnations
	default:
		m.setFold(s, c)
	}
	return Result{Err: err}
}

// Foldable reports whether the stream may get a newer fold. It may not if only its snapshot has the
// trimmed rows.
func (i *Info) Foldable() bool {
	return i.Fold.HasContent() || i.JSON && (i.First == 0 || i.Snapshot == nil)
}

// setFold makes the fold in c the current one of s. The content counts as stored, but not as
// written.
func (m *Machine) setFold(s *state, c *Command) {
	m.dropFold(s)
	m.lastStream += MaxGroups
	content := &state{
		generation: m.generation,
		name:       s.name.Fold(),
		id:         m.lastStream,
		media:      s.media,
		closed:     true,
		created:    c.Now,
		touched:    c.Now,
		expiry:     Forever(),
	}
	m.add(content)
	data, before := c.foldContent(), content.hot.Size()
	content.hot.Append(data)
	content.tail = c.Fold.Size
	m.countStored(content, int64(len(data)))
	m.local.grew(content, len(data), content.hot.Size()-before)
	s.editExtra().fold = &Fold{At: c.Fold.At, Records: c.Fold.Records, Size: c.Fold.Size, ID: content.id}
}

// dropFold removes the fold of s, which must be modifiable, with its content.
func (m *Machine) dropFold(s *state) {
	m.dropFoldContent(s)
	if s.extra != nil {
		s.extra.fold = nil
	}
}

func (m *Machine) dropFoldContent(s *state) {
	if s.extra == nil || !s.extra.fold.HasContent() {
		return
	}
	if content, ok := m.incarnation(s.name.Fold(), s.extra.fold.ID); ok {
		m.remove(content)
	}
}

// dropUnpairedFolds is dropUnpaired for folds. It calls lost for a stream that has lost rows with
// its fold. Such a stream keeps the description, so that its remaining messages are never taken for
// all of its rows.
func (m *Machine) dropUnpairedFolds(lost func(Name)) {
	m.update(func(s *state) bool {
		if s.name.IsFold() {
			owner, ok := m.streams.Get(s.name.owner())
			return !ok || owner.readExtra().fold == nil || owner.readExtra().fold.ID != s.id
		}
		if f := s.readExtra().fold; f.HasContent() {
			_, ok := m.incarnation(s.name.Fold(), f.ID)
			return !ok
		}
		return false
	}, func(s *state) {
		if s.name.IsFold() {
			m.streams.remove(s, m.generation, m.logIndex)
			return
		}
		if s.extra.first.Position > 0 {
			lost(s.name)
		} else {
			s.editExtra().fold = nil
		}
	})
}

func appendFold(dst []byte, f *Fold) []byte {
	for _, v := range [...]uint64{f.At, f.Records, f.Size, f.ID} {
		dst = binary.AppendUvarint(dst, v)
	}
	return appendBool(dst, f.TooLarge)
}

func (d *Decoder) fold() *Fold {
	f := &Fold{At: d.Uvarint(), Records: d.Uvarint(), Size: d.Uvarint(), ID: d.Uvarint(), TooLarge: d.bool()}
	if f.Size > f.At {
		d.Fail()
	}
	return f
}
