package stream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"ursula/core/stream/slot"
)

// A split gives half of a group's slots to a new group, with all that belongs to them: streams
// with their bytes, producers, references and forks, and metadata entries. One command does
// it, so both halves are the same on every replica.
//
//	split       the new group's state is cut out, and kept here as well
//	split done  the new group can do without this one, which forgets its state
//
// In between, the new group's first state is part of this group's, and as safe as anything in
// it: a replica that was away gets it with the snapshot or the log of this group.
//
// References that are to be released, and garbage, stay here: they belong to no slot.

// What a split is refused for.
var (
	ErrSplitting   = errors.New("the group's last split is not done yet")
	ErrIndivisible = errors.New("group has too few slots to split, or the new group's number is taken")
)

// Half is the state that a new group begins with. It does not change. It has many users and no owner, so its tables stay until it is
// unreachable.
type Half struct {
	Group  uint32   // the new one
	Index  uint64   // of the entry that split the old group, with its Term: the new log continues there
	Term   uint64   //
	Voters []string // the new group's first ones

	state *Snapshot
	live  atomic.Pointer[Machine]

	salvage *Salvage // what was in doubt at the split, if a recovery replayed it
}

// Machine returns the new group's machine, for the caller alone. The first call is fast.
func (h *Half) Machine() (*Machine, error) {
	if live := h.live.Swap(nil); live != nil {
		return live, nil
	}
	var b bytes.Buffer
	if err := h.state.WriteLocal(&b); err != nil {
		return nil, err
	}
	m, err := h.state.streams.index.ReadSnapshot(&b)
	if err == nil {
		m.At(h.Index)
	}
	return m, err
}

// WithoutState returns what describes the split. Unlike h, it keeps no stream in memory and no table on disk.
func (h *Half) WithoutState() *Half {
	return &Half{Group: h.Group, Index: h.Index, Term: h.Term, Voters: h.Voters}
}

// Snapshot returns the new group's state.
func (h *Half) Snapshot() *Snapshot { return h.state }

// Half returns what the newest split gave away, or nil if the new group has it on disk.
func (m *Machine) Half() *Half { return m.half }

// split carries out OpSplit. It is done at most once for a new group.
func (m *Machine) split(c *Command) Result {
	if slices.ContainsFunc(m.given, func(g Given) bool { return g.Group == c.Group }) {
		return Result{}
	}
	kept, given, ok := m.share.Halve()
	if c.AllSlots {
		kept, given, ok = slot.Share{}, m.share, !m.share.Empty()
	}
	switch {
	case m.half != nil:
		return Result{Err: ErrSplitting}
	case !ok, c.Group == m.Group(), c.Group >= MaxGroups, m.lastObject>>ownerShift != 0:
		return Result{Err: ErrIndivisible}
	}
	other := m.newGroup(c.Group)
	other.share, m.share = given, kept
	m.given = append(slices.Clip(m.given), Given{given, other.Group()})
	m.moveSlots(other)
	m.half = newHalf(c, other)
	return Result{}
}

func newHalf(c *Command, m *Machine) *Half {
	h := &Half{Group: c.Group, Index: c.Index, Term: c.Term, Voters: slices.Clone(c.Voters), state: m.Freeze()}
	h.live.Store(m)
	return h
}

// newGroup returns the empty machine of a new group that continues this one. Its incarnations are
// greater than all that this group has given to a name.
func (m *Machine) newGroup(group uint32) *Machine {
	return &Machine{
		generation:  m.generation,
		lender:      m.Group(),
		lastStream:  m.lastStream - uint64(m.Group()) + uint64(group),
		lastVersion: m.lastVersion,
		time:        m.time,
		removed:     m.removed,
		level:       m.level,
		now:         m.now,
		clock:       m.clock,
		streams:     streamSet{index: m.streams.index},
	}
}

// splitDone carries out OpSplitDone.
func (m *Machine) splitDone(c *Command) Result {
	if m.half != nil && m.half.Group == c.Group {
		m.half = nil
	}
	return Result{}
}

// ErrMoved says that the slot of a stream or of a metadata entry belongs to another group. It
// comes as a *MovedError where this group had it before.
var ErrMoved = errors.New("another group has the slot")

// MovedError names the group that a slot went to. That one may have given it away since.
type MovedError struct{ Group uint32 }

func (e *MovedError) Error() string { return fmt.Sprintf("%v: it went to group %d", ErrMoved, e.Group) }

// Unwrap returns ErrMoved.
func (e *MovedError) Unwrap() error { return ErrMoved }

// Given is a share that went to another group.
type Given struct {
	Share slot.Share
	Group uint32
}

// Own sets the slots that the cluster began with for this group. It has no effect on a group that was split or came of a
// split: its state says which ones it has.
func (m *Machine) Own(share slot.Share) {
	if !m.divided() {
		m.share = share
	}
}

// divided reports whether the group was split, or came of a split.
func (m *Machine) divided() bool { return m.lender != m.Group() || len(m.given) > 0 }

// Share returns the slots that the group has. What it does not have is not in its lists.
func (m *Machine) Share() slot.Share { return m.share }

// Claim returns the slots that the group has, or nil if it has those that the cluster began with for it.
func (m *Machine) Claim() *slot.Share {
	if !m.divided() {
		return nil
	}
	return new(m.share)
}

// Given returns the shares that went to other groups, oldest first. It must not be changed.
func (m *Machine) Given() []Given { return m.given }

// CheckName returns an error that wraps ErrMoved if another group has the slot of a stream.
func (m *Machine) CheckName(name Name) error { return m.checkKey(name.Affinity()) }

// CheckHome returns an error that wraps ErrMoved if the metadata entries of a home are in
// another group.
func (m *Machine) CheckHome(home string) error {
	if home == "" {
		return nil
	}
	return m.checkKey(slot.Home(home))
}

// moved returns an error that wraps ErrMoved for a command that another group must carry out.
func (m *Machine) moved(c *Command) error {
	if c.Name != "" {
		return m.checkKey(c.Name.Affinity())
	}
	if c.Metadata != nil && len(c.Metadata.Sets) > 0 { // all entries of a batch have the same home
		return m.CheckHome(HomeOf(c.Metadata.Sets[0].Key))
	}
	return nil
}

func (m *Machine) checkKey(key string) error {
	if m.share.HasKey(key) {
		return nil
	}
	for _, g := range m.given {
		if g.Share.HasKey(key) {
			return &MovedError{g.Group}
		}
	}
	return ErrMoved
}

// find returns a stream, visible to clients or not. It returns ErrNotFound, or an error that
// wraps ErrMoved or ErrIndex.
func (m *Machine) find(name Name) (*state, error) {
	s, ok := m.streams.Get(name)
	if err := m.Err(); err != nil { // also for a stream in the cache: the machine applies nothing until it is repaired
		return nil, err
	}
	if ok {
		return s, nil
	}
	if err := m.checkKey(name.Affinity()); err != nil {
		return nil, err
	}
	return nil, ErrNotFound
}

// What a snapshot says of splits.

func appendShare(dst []byte, s slot.Share) []byte {
	for _, v := range [...]uint32{s.Groups, s.Root, s.Parts, s.Part} {
		dst = binary.AppendUvarint(dst, uint64(v))
	}
	return dst
}

func (d *Decoder) share() slot.Share {
	s := slot.Share{Groups: d.uint32(), Root: d.uint32(), Parts: d.uint32(), Part: d.uint32()}
	if !s.Sound() {
		d.Fail()
	}
	return s
}

func (d *Decoder) uint32() uint32 {
	v := d.Uvarint()
	if v > 1<<32-1 {
		d.Fail()
	}
	return uint32(v)
}

func (s *slots) append(dst []byte) []byte {
	dst = binary.AppendUvarint(appendShare(dst, s.share), uint64(s.lender))
	dst = binary.AppendUvarint(dst, uint64(len(s.given)))
	for _, g := range s.given {
		dst = binary.AppendUvarint(appendShare(dst, g.Share), uint64(g.Group))
	}
	return dst
}

func (d *Decoder) slots() slots {
	s := slots{share: d.share(), lender: d.uint32()}
	for range d.Count(5) {
		s.given = append(s.given, Given{d.share(), d.uint32()})
	}
	return s
}

func (l *loan) append(dst []byte) []byte {
	return appendUints(binary.AppendUvarint(dst, uint64(l.group)), l.objects)
}

func (h *Half) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(h.Group))
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, h.Index), h.Term)
	return appendStrings(dst, h.Voters)
}

func (d *Decoder) half() *Half {
	return &Half{Group: d.uint32(), Index: d.Uvarint(), Term: d.Uvarint(), Voters: d.strings()}
}

// read reads the state, which has no half itself.
func (h *Half) read(x *Index, r io.Reader) error {
	m, err := x.readSnapshot(r)
	if err != nil {
		return err
	}
	if m.half != nil {
		return fmt.Errorf("snapshot of a half: %w", ErrCodec)
	}
	m.At(h.Index)
	h.state = m.Freeze()
	h.live.Store(m)
	return nil
}

func appendStrings(dst []byte, vs []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(vs)))
	for _, v := range vs {
		dst = appendBytes(dst, v)
	}
	return dst
}

func (d *Decoder) strings() []string {
	vs := make([]string, d.Count(1))
	for i := range vs {
		vs[i] = string(d.Bytes())
	}
	return vs
}
